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
  description = "All topics that the applications use."
  type        = set(string)
}

variable "gateway_address" {
  description = "Address (host:port) at which the applications reach the gateways."
  type        = string
}

variable "active" {
  description = "Cluster that the applications use: REMOTE is the old one, LOCAL the new one. A change moves them."
  type        = string
  default     = "REMOTE"
}

variable "max_pause" {
  description = "Time after which a switchover is aborted, unless it has passed its point of no return."
  type        = string
  default     = "5s"
}

variable "accept_risks" {
  description = "Whether a switchover starts although the plan shows risks, such as producers with acks=0."
  type        = bool
  default     = false
}
