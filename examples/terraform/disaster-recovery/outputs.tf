output "topics" {
  description = "Status of each mirror topic. An output of `observed_status` would count as drift whenever that changes."
  value       = { for name, topic in clusterlink_mirror_topic.copy : name => topic.status }
}
