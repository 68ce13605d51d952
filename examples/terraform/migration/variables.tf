variable "engine_endpoint" {
  description = "Address (host:port) of the engine's API."
  type        = string
  default     = "127.0.0.1:7171"
}

variable "old_bootstrap_servers" {
  description = "Broker addresses (host:port) of the old cluster. The engine must be able to reach them."
  type        = set(string)
}

variable "topics" {
  description = "Topics to move."
  type        = set(string)
}

variable "cut_over" {
  description = "Set to true to promote all topics. Terraform cannot undo this."
  type        = bool
  default     = false
}

variable "quiet_for" {
  description = "Time for which no producer may write to a topic before it is promoted."
  type        = string
  default     = "30s"
}

variable "block_producers" {
  description = "Whether the promoted topics on the old cluster reject producers. Set it to false again to lift the block."
  type        = bool
  default     = false
}
