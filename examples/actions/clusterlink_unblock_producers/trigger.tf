variable "old_cluster_is_writable" {
  description = "Set to true to let producers write to the old topics again."
  type        = bool
  default     = false
}

resource "terraform_data" "old_cluster" {
  input = var.old_cluster_is_writable

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.old_cluster_is_writable
      actions   = [action.clusterlink_unblock_producers.all]
    }
  }
}

action "clusterlink_unblock_producers" "all" {
  config {
    link = "from-old"
  }
}
