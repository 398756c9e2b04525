terraform {
  # Conch keeps the state under the key terraform/shop/prod, and locks it with the lock of that name.
  backend "http" {
    address        = "http://127.0.0.1:7654/terraform/shop/prod"
    lock_address   = "http://127.0.0.1:7654/terraform/shop/prod"
    unlock_address = "http://127.0.0.1:7654/terraform/shop/prod"
    retry_max      = 10 # outlasts the loss of a node
  }
}

variable "release" {
  type = string
}

variable "deploy" {
  description = "The command that stands for your infrastructure."
  default     = "sleep 5"
}

resource "terraform_data" "shop" {
  input            = var.release
  triggers_replace = var.release

  provisioner "local-exec" {
    command = var.deploy
  }
}

output "release" {
  value = terraform_data.shop.output
}
