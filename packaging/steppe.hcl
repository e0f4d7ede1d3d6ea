# A cluster of one machine, for programs of this machine only. All settings:
# https://github.com/steppe-project/steppe/blob/main/website/docs/configuration.md
#
# For several machines run steppe init on the first and steppe join on the others: both
# replace this file. Until then nobody else must reach the agent, because whoever does can
# run programs here as root.
data_dir  = "/var/lib/steppe"
bind_addr = "127.0.0.1"

server {
  enabled          = true
  bootstrap_expect = 1
}

client {
  enabled = true
}
