action "clusterlink_adopt" "example" {
  config {
    link = "from-primary" # all local topics that its filters select
  }
}
