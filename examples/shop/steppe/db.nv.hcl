# Only the job db reads this path. Keep a real password out of files: steppe var put.
path = "nomad/jobs/db"

items {
  password = "change-me"
}
