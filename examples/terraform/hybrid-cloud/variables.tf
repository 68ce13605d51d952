variable "engine_endpoint" {
  description = "Address (host:port) of the engine's API."
  type        = string
  default     = "127.0.0.1:7171"
}

variable "engine_ca_pem" {
  description = "CA certificates (PEM) of the engine; null for the CAs that this machine trusts."
  type        = string
  default     = null
}

variable "connector_token_sha256" {
  description = "Hash that `clusterlink token new NAME --connector` prints."
  type        = string
}

variable "source_bootstrap_servers" {
  description = "Broker addresses (host:port) of a SASL_SSL listener, as `clusterlink connect` reaches them."
  type        = set(string)
}

variable "source_ca_pem" {
  description = "CA certificates (PEM) of the brokers; null for the CAs that the engine's machine trusts."
  type        = string
  default     = null
}

variable "username" {
  description = "SCRAM user of the link."
  type        = string
  default     = "mirror"
}

variable "password" {
  description = "Password of the user. Set TF_VAR_password, or use an ephemeral resource."
  type        = string
  ephemeral   = true
}

variable "password_version" {
  description = "Version of the password. A change sends the password again."
  type        = number
  default     = 1
}

variable "topics" {
  description = "Topics to mirror."
  type        = set(string)
}

variable "data_center_is_lost" {
  description = "Whether to fail over. This cannot be undone by setting it to false again."
  type        = bool
  default     = false
}
