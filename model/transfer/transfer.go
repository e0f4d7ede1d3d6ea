// Package transfer has the requests that copy a PostgreSQL database: into another version, or from another server.
package transfer

import (
	"time"

	"github.com/steppe-project/steppe/model/operation"
)

// The kinds of operations.
const (
	KindUpgrade = "db upgrade"
	KindImport  = "db import"
	KindReopen  = "db reopen"
)

// Meta keys of a database's job.
const (
	// MetaSuccessor names the database that has taken the place of this one, which is closed.
	MetaSuccessor = "steppe.database.successor"
	// MetaMadeBy has the ID of the upgrade that has made this one.
	MetaMadeBy = "steppe.database.made-by"
)

// Upgrade asks for a new database that takes the data and the apps of another. It needs Version or Image.
type Upgrade struct {
	// Version is the major version. Image replaces the official image of that version.
	Version, Image string
	// Name is that of the new database. The default is the present name with the version.
	Name   string
	DryRun bool
}

// Import asks that a database gets the content of one on another server.
type Import struct {
	// URL has the form postgres://USER:PASSWORD@HOST:PORT/DATABASE.
	URL string
	// AsOwner lets the apps own tables with row-level security.
	AsOwner bool
	// Exclude may be nil.
	Exclude *Exclusion `json:",omitempty"`
	DryRun  bool
}

// Exclusion has the exact names of what an Import leaves out, such as a provider's own objects. Leaving out an extension needs
// PostgreSQL 17 or later in the database that gets the data.
type Exclusion struct {
	Schemas, Extensions []string `json:",omitempty"`
}

// Plan says what an Upgrade or an Import does.
type Plan struct {
	// Name is the database that gets the data. FromVersion and Version are the major versions before and after.
	Name, FromVersion, Version string
	Image                      string `json:",omitempty"`
	// Bytes is the size of the data, with its indexes.
	Bytes int64
	// Pause is a guess, from the size alone, at how long nothing can be written.
	Pause time.Duration
	// Apps use the data afterwards.
	Apps     []string
	Warnings []string `json:",omitempty"`
	// Operation is nil in a dry run.
	Operation *operation.Operation `json:",omitempty"`
}
