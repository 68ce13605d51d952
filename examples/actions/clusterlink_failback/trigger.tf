variable "primary_is_back" {
  type    = bool
  default = false
}

resource "terraform_data" "failback" {
  input = var.primary_is_back

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.primary_is_back
      actions   = [action.clusterlink_failback.primary]
    }
  }
}

action "clusterlink_failback" "primary" {
  config {
    link = "from-primary"
  }
}
