package apps

import (
	"strings"

	"github.com/steppe-project/steppe/model"
)

// MetaOwner is the meta key of the user who owns a database of the same name, and as whom apps log in. Without it, they have the
// superuser's password.
const MetaOwner = "steppe.database.owner"

// MetaTuned marks the job of a database that has an init, follows its memory, and sets its passwords at each start.
const MetaTuned = "steppe.database.tuned"

// Outdated reports whether a job is a database that gains something at its next restart.
func Outdated(job *model.Job) bool {
	if job.Meta[MetaDatabase] == "" || len(job.TaskGroups) == 0 {
		return false
	}
	image := Unit{Task: MainTask(job.TaskGroups[0])}.Image()
	return job.Meta[MetaTuned] == "" || !strings.Contains(image, "@")
}

// LoginOf returns the user as which apps log in to a database's job, and the database that they use. Valkey has no database.
func LoginOf(job *model.Job) (user, database string) {
	switch job.Meta[MetaDatabase] {
	case "postgres":
		if owner := job.Meta[MetaOwner]; owner != "" {
			return owner, owner
		}
		return "postgres", "postgres"
	case "mariadb":
		return "app", "app"
	case "valkey":
		return "default", ""
	}
	return "", ""
}

// DataPaths returns paths within a database's volume, of which its data has at least one, and that of another kind has none.
func DataPaths(job *model.Job) []string {
	switch job.Meta[MetaDatabase] {
	case "postgres":
		t := MainTask(job.TaskGroups[0])
		for _, m := range t.VolumeMounts {
			if dir, within := strings.CutPrefix(t.Env["PGDATA"]+"/", m.Destination+"/"); within {
				return []string{dir + "PG_VERSION"}
			}
		}
	case "mariadb":
		return []string{"ibdata1"}
	case "valkey":
		return []string{"appendonlydir", "appendonly.aof"}
	}
	return nil
}

// Database is a job that `steppe db create` made. It is an app of its own, so it outlives the apps that use it.
type Database struct {
	Namespace, Name, Engine, Version, Volume string
	// Variable usually receives URL, which has PasswordMark in place of the password.
	Variable, URL string
	// Apps may connect to it.
	Apps []string
	// Warnings say what puts its data at risk, such as a lack of backups.
	Warnings []string
}

// UsualVariable returns the variable that gets the URL of a database unless another is named, or "" for no engine.
func UsualVariable(engine string) string {
	return map[string]string{"postgres": "DATABASE_URL", "mariadb": "DATABASE_URL", "valkey": "REDIS_URL"}[engine]
}

// PasswordMark stands for the password in a Database's URL.
const PasswordMark = "PASSWORD"

// NewDatabase asks for a database. Only Engine, and one of Name and For, are required.
type NewDatabase struct {
	// Engine is postgres, mariadb or valkey.
	Engine, Version, Name string
	// Image replaces the engine's official image.
	Image    string
	MemoryMB int
	// SizeMB limits the volume. Without it, the volume has a size only if a quota demands one.
	SizeMB int `json:",omitempty" msg:",omitempty"`
	Attachment
}

// Attachment gives an app access to a database.
type Attachment struct {
	// For is an app, or APP/SERVICE.
	For string
	// Variable receives the database's URL. The default is DATABASE_URL, or REDIS_URL for valkey.
	Variable string
	// Parts also gives the parts of the URL, under the names that the engine's clients read, such as PGHOST.
	Parts bool `json:",omitempty" msg:",omitempty"`
	// Detach takes the access away instead.
	Detach bool
	// Force replaces instances even if they have data in no named volume.
	Force bool
}

// Deletion has the options for deleting a database.
type Deletion struct {
	// DetachApps releases its apps without its URL. Otherwise a database with apps is not deleted.
	DetachApps bool
	// Force replaces their instances even if they have data in no named volume.
	Force bool
}

// Extension is an extension that the image of a PostgreSQL database has.
type Extension struct {
	Name, Version, Comment string
	// Installed is set if the apps' database has it.
	Installed bool
}

// DatabaseResult is the answer to a change of a database. Its release is that of the app.
type DatabaseResult struct {
	Database Database
	// EvalID is the evaluation of the database's own job.
	EvalID string `json:",omitempty"`
	Result
}

// ParseDatabase reads the value of steppe deploy's -db: ENGINE[:VERSION][,parts][,variable=NAME]. It does not check the engine.
func ParseDatabase(text string) (d NewDatabase, err error) {
	options := strings.Split(text, ",")
	d.Engine, d.Version, _ = strings.Cut(options[0], ":")
	for _, option := range options[1:] {
		switch name, isVariable := strings.CutPrefix(strings.TrimSpace(option), "variable="); {
		case isVariable:
			if err := CheckEnv(name, ""); err != nil {
				return d, err
			}
			d.Variable = name
		case name == "parts":
			d.Parts = true
		default:
			return d, model.Errorf(model.CodeInvalid, "%.40q is no option of a database: write postgres,parts or postgres,variable=NAME", option)
		}
	}
	return d, nil
}
