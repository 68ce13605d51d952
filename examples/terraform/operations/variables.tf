variable "engine_endpoint" {
  description = "Address (host:port) of the engine's API."
  type        = string
  default     = "127.0.0.1:7171"
}

variable "remote_bootstrap_servers" {
  description = "Broker addresses (host:port) of the remote cluster. The engine must be able to reach them."
  type        = set(string)
}

variable "prefixes" {
  description = "The link mirrors all topics whose names begin with one of these."
  type        = set(string)
}

variable "sample_percent" {
  description = "Percentage of the records to compare."
  type        = number
  default     = 100
}
