variable "engine_endpoint" {
  description = "Address (host:port) of the engine's API."
  type        = string
  default     = "127.0.0.1:7171"
}

variable "primary_bootstrap_servers" {
  description = "Broker addresses (host:port) of the primary cluster. The engine must be able to reach them."
  type        = set(string)
}

variable "topics" {
  description = "Topics to mirror."
  type        = set(string)
}

variable "copy_acls" {
  description = "Whether to copy the ACLs of the topics too. Both clusters need an authorizer."
  type        = bool
  default     = false
}

variable "primary_is_lost" {
  description = "Set to true to fail over all topics. Set it back to false after they were restored on the primary cluster."
  type        = bool
  default     = false
}
