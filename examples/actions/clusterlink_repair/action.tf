action "clusterlink_repair" "example" {
  config {
    link          = "from-primary"
    mirror_topics = ["orders"]
    differences   = "keep" # deletes nothing
  }
}
