package apps

import "github.com/steppe-project/steppe/model/operation"

// The kinds of the operations on a whole app.
const (
	OperationDelete  = "app delete"
	OperationRestore = "app restore"
)

// Hold returns the name under which an operation holds an app of its namespace.
func Hold(app string) string { return "app " + app }

// Removal asks for an app to be moved to the trash.
type Removal struct {
	// KeepData leaves its databases and volumes.
	KeepData bool `json:",omitempty"`
	// Expect is that of a dry run's plan. If it is set, the request fails unless it would delete the same jobs and data.
	Expect []string `json:",omitempty"`
	DryRun bool     `json:",omitempty"`
}

// RemovalPlan says what goes with an app, and what stays.
type RemovalPlan struct {
	Goes, Stays []Belonging
	Expect      []string
	// Operation ends when all of it is in the trash. A dry run has none.
	Operation *operation.Operation `json:",omitempty"`
}

// Belonging is something that an app has or uses.
type Belonging struct {
	// Kind is a word for users, such as "process" or "volume".
	Kind, Name string
	// Note says why it stays, or what an undo does not bring back.
	Note string `json:",omitempty"`
}
