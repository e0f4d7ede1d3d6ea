path = "nomad/jobs/web"

items {
  page = "<h1>The shop is open</h1>\n"
}
