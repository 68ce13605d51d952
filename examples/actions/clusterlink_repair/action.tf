action "clusterlink_repair" "example" {
  config {
    link          = "from-primary"
    mirror_topics = ["orders"]
    keep_diverged = true # deletes nothing
  }
}
