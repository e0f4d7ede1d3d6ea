# The controller reads and writes Websites and Deployments of its own namespace.
namespace "default" {
  capabilities = ["list-jobs", "read-job", "submit-job"]
}
