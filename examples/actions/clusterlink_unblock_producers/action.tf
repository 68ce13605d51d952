action "clusterlink_unblock_producers" "example" {
  config {
    link = "from-old" # all its mirror topics with blocked producers
  }
}
