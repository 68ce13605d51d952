variable "replay" {
  description = "Set to true after a failback, when applications can take the lost records."
  type        = bool
  default     = false
}

resource "terraform_data" "replay" {
  input = var.replay

  lifecycle {
    action_trigger {
      events    = [after_update]
      condition = var.replay
      actions   = [action.clusterlink_replay.orders]
    }
  }
}

action "clusterlink_replay" "orders" {
  config {
    link          = "from-primary"
    mirror_topics = ["orders"]
  }
}
