action "clusterlink_promote" "example" {
  config {
    link            = "from-old" # all its mirror topics
    together        = true
    quiet_for       = "30s"
    block_producers = true
  }
}
