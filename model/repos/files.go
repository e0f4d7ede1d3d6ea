package repos

import (
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/acl"
)

//go:generate go tool msgp -file files.go -tests=false -io=false
//msgp:ignore FilesRequest

// FilesSuffix ends the App of a Source whose commits are applied as a set of files. No app's name has a dot.
const FilesSuffix = ".set"

// Files is the part of a Source that steppe apply -watch has connected.
type Files struct {
	// WholeCluster is set if its commits may change everything. Otherwise they reach only the Source's namespace.
	WholeCluster bool
	// Rights are those that its author had then, unless that was an administrator.
	Rights acl.Rules `json:"-"`
	// Heal has the commit applied again after a change by hand.
	Heal bool
	// SetNamespace and SetName are those of the set that its first commit has applied. No later one may name another.
	SetNamespace, SetName string
	// Approved is the commit whose removals a person has agreed to.
	Approved string `json:"-"`
	// Subject and Author are those of the commit that was last fetched, and Log says what that has changed.
	Subject, Author string
	Log             []string
	// Drift has the differences between the cluster and the commit, and MoreDrift counts those that are left out.
	Drift     []Difference
	MoreDrift int
}

// Difference is an object that is not as a commit says.
type Difference struct {
	// Object names it, and Fields says what differs, without values.
	Object, Fields string
	// Author has changed it at Time, in unix nanoseconds. They are empty if the leader has not seen that.
	Author string
	Time   int64
}

// String describes the difference in a line.
func (d Difference) String() string {
	text := d.Object + ": " + d.Fields
	if d.Author != "" {
		text += ", by " + d.Author
	}
	if d.Time != 0 {
		text += time.Unix(0, d.Time).UTC().Format(", at 2006-01-02 15:04:05 MST")
	}
	return text
}

// DriftLines returns a line for each difference.
func (f *Files) DriftLines() (lines []string) {
	for _, d := range f.Drift {
		lines = append(lines, d.String())
	}
	if f.MoreDrift > 0 {
		lines = append(lines, fmt.Sprintf("%d more objects", f.MoreDrift))
	}
	return lines
}

// FilesRequest is the part of a Request that asks for a watch of files.
type FilesRequest struct {
	// OnlyNamespace keeps even an administrator's watch to the request's namespace.
	OnlyNamespace bool
	Heal          bool
}

// Name is what users call the source: its app, or its watch.
func (s *Source) Name() string { return strings.TrimSuffix(s.App, FilesSuffix) }

// IsOfCluster reports whether only administrators may see and change the source, since its commits reach all namespaces.
func (s *Source) IsOfCluster() bool { return s.Files != nil && s.Files.WholeCluster }

// Command returns the command that connects the source again.
func (s *Source) Command() string {
	if s.Files == nil {
		return fmt.Sprintf("steppe deploy -namespace %s -name %s %s", s.Namespace, s.App, s.Repository)
	}
	words := []string{"steppe apply"}
	if !s.Files.WholeCluster {
		words = append(words, "-namespace", s.Namespace)
	}
	words = append(words, "-set", s.Name(), "-watch", s.Repository)
	if s.Prune {
		words = append(words, "-prune")
	}
	if s.Files.Heal {
		words = append(words, "-heal")
	}
	return strings.Join(words, " ")
}
