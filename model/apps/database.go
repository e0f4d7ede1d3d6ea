package apps

import (
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
)

// MetaOwner is the meta key of the user who owns a database of the same name, and as whom apps log in. Without it, they have the
// superuser's password.
const MetaOwner = "steppe.database.owner"

// MetaTuned marks the job of a database that has an init, follows its memory, and sets its passwords at each start.
const MetaTuned = "steppe.database.tuned"

// MetaVersion is the meta key of the version whose format a database's files have.
const MetaVersion = "steppe.database.version"

// IsPostgres reports whether a job, which may be nil, is a PostgreSQL database.
func IsPostgres(job *model.Job) bool {
	return job != nil && job.Meta[MetaDatabase] == "postgres" && len(job.TaskGroups) > 0 && MainTask(job.TaskGroups[0]) != nil
}

// Replicated reports whether a job, which may be nil, is a database that is to have a replica.
func Replicated(job *model.Job) bool {
	return IsPostgres(job) && MainTask(job.TaskGroups[0]).Env[replica.Env] != ""
}

// DataDir returns the data directory of PostgreSQL within its volume, or "" if the job was edited to have it elsewhere.
func DataDir(job *model.Job) string {
	t := MainTask(job.TaskGroups[0])
	for _, m := range t.VolumeMounts {
		if dir, within := strings.CutPrefix(t.Env["PGDATA"]+"/", m.Destination+"/"); within {
			return path.Clean(dir)
		}
	}
	return ""
}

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
		if dir := DataDir(job); dir != "" {
			return []string{path.Join(dir, "PG_VERSION")}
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
	// AllocID is the instance that apps reach, if one runs.
	AllocID string `json:",omitempty" msg:",omitempty"`
	// Windows are the times to which it can be restored, oldest first. Check is its last trial restore.
	Windows []backup.Window `json:",omitempty" msg:",omitempty"`
	Check   *backup.Check   `json:",omitempty" msg:",omitempty"`
	// Replication is set if it is to have a replica.
	Replication *Replication `json:",omitempty" msg:",omitempty"`
}

// Replication describes a database's primary and replica.
type Replication struct {
	// Primary and Replica are the names of their nodes, or empty.
	Primary, Replica string
	// InSync is set if the replica has every commit that waits for it, and so can take over. Otherwise Problem says why not.
	InSync bool
	// Asynchronous is set if a setting of PostgreSQL keeps commits from waiting.
	Asynchronous bool              `json:",omitempty" msg:",omitempty"`
	Problem      string            `json:",omitempty" msg:",omitempty"`
	Takeover     *replica.Takeover `json:",omitempty" msg:",omitempty"`
}

// TimeRestore asks for a PostgreSQL database as it was at one instant.
type TimeRestore struct {
	// At is that instant. Or else Before names the release, as v12 or APP/v12, before whose beginning it lies.
	At     int64  `json:",omitempty" msg:",omitempty"`
	Before string `json:",omitempty" msg:",omitempty"`
	// Name is that of the new database. With Replace there is none, and the database itself goes back.
	Name    string `json:",omitempty" msg:",omitempty"`
	Replace bool   `json:",omitempty" msg:",omitempty"`
	DryRun  bool   `json:",omitempty" msg:",omitempty"`
}

// TimeRestorePlan says what a TimeRestore does.
type TimeRestorePlan struct {
	// Name is the database that gets the data of the time At, from the backup of BackupAt and the log since.
	Name         string
	At, BackupAt int64
	Warnings     []string `json:",omitempty" msg:",omitempty"`
	// Operation is nil in a dry run.
	Operation *operation.Operation `json:",omitempty" msg:",omitempty"`
}

// Switch asks that a database's replica becomes its primary.
type Switch struct {
	// Force promotes a replica that may lack commits, if the primary does not answer.
	Force bool `json:",omitempty" msg:",omitempty"`
	// AcceptLoss goes on although the replica lacks unlogged tables or logical slots. Force implies it.
	AcceptLoss bool `json:",omitempty" msg:",omitempty"`
}

// SwitchLoss says what a database loses when its servers change roles.
func SwitchLoss(database string, unreplicated []string) string {
	return "when its servers change roles, " + database + " loses what a replica never gets: " + strings.Join(seq.Abridge(unreplicated, 10), ", ")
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
	// Replica keeps a second PostgreSQL server on another machine, which has every commit and takes over.
	Replica bool `json:",omitempty" msg:",omitempty"`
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
