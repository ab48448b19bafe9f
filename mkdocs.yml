# The navigation comes from the tables of docs/index.md, through the hook.
site_name: orch
theme:
  name: material
  font: false # the site loads nothing from other hosts
  features:
    - content.code.copy
    - navigation.footer
    - search.highlight
extra_css:
  - site.css
exclude_docs: "*.dot"
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
hooks:
  - scripts/docs/hooks.py
validation:
  omitted_files: warn
  anchors: warn
