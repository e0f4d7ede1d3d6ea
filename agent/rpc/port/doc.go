// Package port implements a server's single TCP port, and dials the ports of other servers. It encrypts and mutually
// authenticates connections, and tells gRPC from Raft by the first byte.
//
// Contract and invariants:
//
//   - A connection that is handed over has been authenticated as Security says;
//     one that is not is told why, as far as its protocol can say it, and logged.
//   - Silent, strange and too many connections are closed within named limits.
//   - Keys and certificates may change while connections stand: those stay.
//
// Example:
//
//	sec, err := port.FromKey(key, agentID, region)
//	l := port.NewListener(port.ListenerConfig{Listener: ln, Security: sec, Logger: log})
//	go l.Run(ctx)
//	err = server.Run(ctx, l.RPC())
package port
