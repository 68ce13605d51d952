variable "other_tool_is_stopped" {
  description = "Set to true when the tool that has copied the topics is stopped."
  type        = bool
  default     = false
}

resource "terraform_data" "adoption" {
  input = var.other_tool_is_stopped

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.other_tool_is_stopped
      actions   = [action.clusterlink_adopt.all]
    }
  }
}

action "clusterlink_adopt" "all" {
  config {
    link = "from-primary"
  }
}
