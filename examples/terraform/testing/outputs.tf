output "topics" {
  description = "State of each mirror topic."
  value       = { for name, topic in clusterlink_mirror_topic.copy : name => topic.status }
}
