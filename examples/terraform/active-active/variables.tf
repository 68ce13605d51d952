variable "engine_endpoint" {
  description = "Address (host:port) of the API of this site's engine."
  type        = string
  default     = "127.0.0.1:7171"
}

variable "site" {
  description = "Name of this site."
  type        = string
}

variable "other_site" {
  description = "Name of the other site."
  type        = string
}

variable "other_bootstrap_servers" {
  description = "Broker addresses (host:port) of the other site."
  type        = set(string)
}

variable "topics" {
  description = "Topics to which applications write at both sites."
  type        = set(string)
}

variable "groups" {
  description = "Consumer groups that may move between the sites."
  type        = set(string)
}
