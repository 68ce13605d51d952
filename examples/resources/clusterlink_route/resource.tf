resource "clusterlink_route" "apps" {
  name      = "apps"
  link      = "from-old" # a BIDIRECTIONAL link
  advertise = "kafka.example.com:9192"
  max_pause = "5s"

  # When the clients use the gateways, a change to "LOCAL" moves them.
  active = "REMOTE"
}
