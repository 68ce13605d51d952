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

variable "automatic_prefixes" {
  description = "Prefixes of further topics to mirror, including topics that are created later."
  type        = set(string)
  default     = []
}

variable "acl_principals" {
  description = "Principals whose ACLs are copied, for example User:shop. Both clusters need an authorizer."
  type        = set(string)
  default     = []
}
