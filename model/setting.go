package model

import "slices"

// Setting marks a value of a job that a command has set, and that the job's file does not take away. The value itself is in
// its usual place in the job. Package apps has the kinds and the rules.
type Setting struct {
	Group, Task string
	Kind        string
	// Name is that of a variable or a host.
	Name string `msg:",omitempty" json:",omitempty"`
	// File is the value in the job's file.
	File string `msg:",omitempty" json:",omitempty"`
	// Secret marks an environment variable that is stored encrypted. Database is set if it holds a database's URL.
	Secret   bool   `msg:",omitempty" json:",omitempty"`
	Database string `msg:",omitempty" json:",omitempty"`
	// Harmless means nothing any more. Jobs that version 0.4.0 stored have it on the secrets that came from an env file.
	Harmless bool `msg:",omitempty" json:",omitempty"`
	// Port serves a domain. Unless PortGiven is set, it is only used while the file does not tell the port.
	Port      string `msg:",omitempty" json:",omitempty"`
	PortGiven bool   `msg:",omitempty" json:",omitempty"`

	// Own marks a setting that was made for this service alone. The others are the app's, so a new process gets them.
	Own bool `msg:",omitempty" json:",omitempty"`
	// Build marks a variable that builds get too.
	Build bool `msg:",omitempty" json:",omitempty"`
	// Inherited marks a setting that a preview has from its app, and that follows the app's changes.
	Inherited bool `msg:",omitempty" json:",omitempty"`
	// Part is set if the variable has one part of the URL of its Database, such as "host".
	Part string `msg:",omitempty" json:",omitempty"`
	// Sourced marks a variable that the app's env source has set.
	Sourced bool `msg:",omitempty" json:",omitempty"`
}

// ConfigEnvSource is the key in a container's config that has the output of its command become its app's variables.
const ConfigEnvSource = "env_source"

// IsEnvSource reports whether the group is that of an app's env source.
func (g *TaskGroup) IsEnvSource() bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.Config[ConfigEnvSource] != nil })
}

// SettingVolume is the kind of a setting that mounts a volume, which all instances of an app share. Its name is the path.
const SettingVolume = "volume"

// The kinds of the settings that stand for a uses block and an offer block. Their names are those of the blocks.
const (
	SettingUses  = "uses"
	SettingOffer = "offer"
)

// sharesVolume reports whether a setting has mounted one of a group's volumes for all instances.
func (j *Job) sharesVolume(g *TaskGroup, r *VolumeRequest) bool {
	if r.AccessMode == AccessSingleWriter {
		return false
	}
	for _, t := range g.Tasks {
		for _, m := range t.VolumeMounts {
			mounts := func(s *Setting) bool {
				return s != nil && s.Kind == SettingVolume && s.Group == g.Name && s.Name == m.Destination
			}
			if m != nil && m.Volume == r.Name && slices.ContainsFunc(j.Settings, mounts) {
				return true
			}
		}
	}
	return false
}

// KeepSettings asks for a job's settings to be kept when its file is registered.
type KeepSettings struct {
	// Except names the environment variables that the files have changed outside the job, such as in an env file.
	Except []string `msg:",omitempty" json:",omitempty"`
}

// ActsFor names the job whose variables and network access a cron job or a release command has.
type ActsFor struct {
	Job string
	// Services are the names by which network policies know the job's group.
	Services []string `msg:",omitempty" json:",omitempty"`
}

// Principal returns the ID of the other job whose access this one has, such as its parent, or "".
func (j *Job) Principal() string {
	if j.ActsFor != nil {
		return j.ActsFor.Job
	}
	return j.ParentID
}
