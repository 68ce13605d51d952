action "clusterlink_replay" "example" {
  config {
    link          = "from-primary"
    mirror_topics = ["orders"]
  }
}
