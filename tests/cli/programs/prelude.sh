# Runs before each program.
small() { orch run -memory 256MiB "$@"; }
status() { "$@" >&2 && echo 0 || echo $?; }
finish() { python -c 'import sys, orch; orch.job(sys.argv[1]).wait("complete")' "$1"; }

# Calls main() of work.py on the cluster, with these settings.
call_main() { python -c "import orch, work; print(orch.function(memory='256MiB', ${1:-})(work.main).submit().result())"; }

write_reader() { echo 'import sys; print(sys.argv[1], sys.stdin.read().split())' > reader.py; }

commit_all() {
  git init -q
  git add .
  git -c user.name=test -c user.email=test@example.invalid commit -q -m "$1"
}

create_volume() {
  cat > volume.hcl <<END
type      = "host"
name      = "$1"
plugin_id = "mkdir"
parameters { $2 }
capability {
  attachment_mode = "file-system"
  access_mode     = "single-node-writer"
}
END
  orch volume create volume.hcl
}
