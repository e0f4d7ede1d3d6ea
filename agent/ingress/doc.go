// Package ingress runs a node's proxy as the process "steppe __ingress", and is the agent's handle on it.
//
// The agent opens the ports and passes them, with the routing table, through a Unix socket in the state directory. The proxy
// process has no privileges and outlives the agent. On an upgrade, the new process inherits the listening sockets. The old one
// stops accepting, finishes its requests, and exits when its last websocket closes.
//
// Invariants:
//
//   - The messages are JSON and only gain fields, because agent and proxy may be of different versions.
//   - The agent opens nothing in the directory of the logs, which the proxy can write to.
//
// Example:
//
//	runner := ingress.New(ingress.Config{Dir: dir, HTTPPort: 80, HTTPSPort: 443, Logger: log})
//	defer runner.Close()
//	status, err := runner.Sync(ctx, table, nil)
package ingress
