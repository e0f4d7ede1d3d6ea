// Package agent is the composition root. It reads a configuration, builds the components of the server and client roles, and
// runs them until shutdown. No other package knows all components.
//
//	a, err := agent.New(cfg, logs)
//	err = a.Run(ctx)   // nil after ctx ended and everything was stopped in order
package agent
