variable "cut_over" {
  description = "Set to true after the producers of the old cluster have stopped."
  type        = bool
  default     = false
}

resource "terraform_data" "active_cluster" {
  input = var.cut_over ? "new" : "old"

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.cut_over
      actions   = [action.clusterlink_promote.all]
    }
  }
}

# The link has created its mirror topics automatically, so Terraform does not manage them.
action "clusterlink_promote" "all" {
  config {
    link     = "from-old"
    together = true
  }
}
