action "clusterlink_truncate_and_restore" "example" {
  config {
    link          = "home"
    direction     = "LOCAL_TO_REMOTE" # the topics on the remote cluster become the mirrors
    mirror_topics = ["orders"]
    save_to       = "discarded" # keeps the records that only the old topic has
  }
}
