action "clusterlink_truncate_and_restore" "example" {
  config {
    link          = "home"
    direction     = "LOCAL_TO_REMOTE" # the topics on the remote cluster become the mirrors
    mirror_topics = ["orders"]
  }
}
