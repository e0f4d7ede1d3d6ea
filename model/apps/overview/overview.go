// Package overview describes how apps are doing: a row for each in a list, and the whole of one app.
//
// Texts may contain the output of tasks. Escape them before showing them.
package overview

import (
	"strings"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
)

// Kind says what an app is made from.
type Kind string

// The kinds. An app has none until it has jobs.
const (
	Code     Kind = "code"     // source code, which the cluster has built
	Files    Kind = "files"    // Compose, Kubernetes or job files that were applied together
	Job      Kind = "job"      // a lone job, as of `steppe run`
	Database Kind = "database" // a database of `steppe db create`
)

// Summary is an app's row in a list.
type Summary struct {
	Namespace, Name string
	Kind            Kind
	Standing        standing.Standing
	// Wanted and Running count the instances of its processes.
	Wanted, Running int
	URLs            []string
	// Source is its repository, its images or "uploaded code".
	Source string
	// Release is the number of the live release. In a list it is 0 for an app that has never made one.
	Release int
	// Jobs are the IDs of its processes' jobs, and Databases those of the databases that are attached.
	Jobs, Databases []string
	// Previews counts its previews.
	Previews int
	// ChangeTime is in unix nanoseconds.
	ChangeTime int64
}

// Status is the whole of one app.
type Status struct {
	Summary
	// Settings has no services if the app has neither jobs nor a record.
	Settings apps.App
	// Repository has the app's branch and its previews. It is nil unless the app is deployed from git.
	Repository *repos.Source
	// Build is the newest build of its code, Live the release that serves, and Newest the last one that began. Each may be nil.
	Build        *builds.Build
	Live, Newest *apps.Release
	Processes    []Process
	// DatabaseStandings are by the name of the database.
	DatabaseStandings map[string]standing.Standing
	// Regions is empty for an app that only this region has. All else describes this region.
	Regions []string
	// Outage says why one of its processes or databases has no instance that serves, also if that is only for the moment.
	Outage string `json:",omitempty"`
	// PreviewOf is set for a preview, and is the namespace of the app itself.
	PreviewOf string `json:",omitempty"`
}

// Process is a part of an app that is scaled by itself: one group of one of its jobs.
type Process struct {
	// Name is that in the Procfile, or else the same as Service, which names it in an apps.Change.
	Name, Service string
	Job           standing.JobRow
	Group         string
	// Standing is that of its job.
	Standing        standing.Standing
	Wanted, Running int
	// Instances have not ended, or have failed and have no replacement.
	Instances []standing.AllocRow
}

// ShortImage returns the name of an image without a digest of 64 digits.
func ShortImage(image string) string {
	name, digest, pinned := strings.Cut(image, "@sha256:")
	if !pinned || strings.LastIndex(name, ":") > strings.LastIndex(name, "/") {
		return name
	}
	if built, local := strings.CutPrefix(name, "localhost/"); local {
		return "code of " + built
	}
	return name + "@" + digest[:min(len(digest), 12)]
}
