output "topics" {
  description = "Status of each mirror topic. An output of `observed_status` would count as drift whenever that changes."
  value       = { for name, mirror in clusterlink_mirror_topic.mirrored : name => mirror.status }
}
