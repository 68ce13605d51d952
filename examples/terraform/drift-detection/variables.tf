variable "engine_endpoint" {
  description = "Address (host:port) of the engine's API."
  type        = string
  default     = "127.0.0.1:7171"
}

variable "engine_tls" {
  description = "TLS settings for an engine on another machine: {} trusts the CAs of the system, { ca_pem = ... } trusts another CA."
  type        = object({ ca_pem = optional(string) })
  default     = null
}

variable "source_bootstrap_servers" {
  description = "Broker addresses (host:port) of the source cluster. The engine must be able to reach them."
  type        = set(string)
}

variable "topics" {
  description = "Topics to mirror."
  type        = set(string)
}

variable "automatic_prefixes" {
  description = "The link mirrors all source topics with these prefixes by itself."
  type        = set(string)
  default     = []
}
