output "topics" {
  description = "State of each mirror topic in the engine."
  value       = { for name, mirror in clusterlink_mirror_topic.mirrored : name => mirror.observed_status }
}
