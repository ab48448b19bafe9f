# orch's configuration in every pod. A volume's root belongs to root, so orch creates its own directory there.
data_dir = "/data/orch"

addresses {
  http = "0.0.0.0"
}

acl {
  enabled = true
}

plugin "raw_exec" {
  config {
    enabled = true
  }
}
