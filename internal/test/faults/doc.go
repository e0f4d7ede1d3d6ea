// Package faults runs real agent processes and injects machine faults: kill -9, network partitions, full disks and malformed input.
//
// Contract: a Site holds the agents of one test. Each agent gets its own loopback address or, as root, its own network
// namespace, connected to a bridge in a further namespace. So tests do not touch the machine's network, and sites are isolated
// from each other. All waiting is polling with a generous deadline.
//
// Invariants:
//   - whatever a test does, at its end no process, mount, namespace, control
//     group or file of the site is left;
//   - only processes of the site are ever signalled: those started from its own
//     link to the binary, and tasks that carry its mark in their environment.
//
// Example:
//
//	func TestMain(m *testing.M) { os.Exit(faults.Main(m)) }
//
//	site := faults.NewSite(t, faults.Namespaces)
//	s := site.Agent("s1", "server { ... }")
//	s.Start()
//	s.Signal(syscall.SIGKILL)
package faults
