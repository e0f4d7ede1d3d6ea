package admin

import (
	"os"
	"path/filepath"
)

// Files whose presence in the data directory records that the cluster has excluded this agent.
const (
	// SupersededFile exists if the cluster was recovered without this server, which makes the server's state obsolete. It holds
	// the gossip address of a server in the recovered cluster.
	SupersededFile = "server/superseded"
	// RemovedFile marks an agent that was purged or declared lost, or whose certificate was revoked.
	RemovedFile = "removed"
)

// The messages that an excluded agent shows its operator.
const (
	SupersededText = "this server belongs to another cluster than the one that was recovered without it (steppe operator raft recover), " +
		"and no longer serves. " +
		"To bring it back, run the line of steppe join-token create -role server on its machine. " +
		"If you wrote its configuration yourself, run steppe reset there, and start it without bootstrap_expect"
	RemovedText = "the cluster has removed this node: it was purged or declared lost, or its certificate was revoked. " +
		"Its tasks are stopped, and its volumes are kept. To bring it back, run the line of steppe join-token create on its machine; " +
		"to clean the machine, steppe uninstall"
)

// Marked reports whether a data directory contains the named marker file.
func Marked(dataDir, name string) bool {
	_, err := os.Stat(filepath.Join(dataDir, name))
	return err == nil
}

// Excluded returns why the cluster has excluded the agent of a data directory, with the command that fixes it, or
// "" if it has not.
func Excluded(dataDir string) string {
	switch {
	case Marked(dataDir, SupersededFile):
		return SupersededText
	case Marked(dataDir, RemovedFile):
		return RemovedText
	}
	return ""
}
