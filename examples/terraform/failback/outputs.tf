output "topics" {
  description = "Desired status of each topic. Do not output the state or the direction, because their changes would appear in plans."
  value       = { for name, topic in clusterlink_mirror_topic.copy : name => topic.status }
}
