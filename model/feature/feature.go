// Package feature defines feature levels, which let servers of two releases share a cluster. Like the rest of the model, it
// has no side effects.
//
// Each release has one level. The cluster's level, which is stored in the state, says which release's data its servers write.
// Code outside of package fsm may assume Previous, because a leader migrates older data before it does anything else. It only asks
// whether Newest is active, and refuses a write that needs it until then.
package feature

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

//go:generate go tool msgp -file feature.go -o codec_gen.go -tests=false -io=false

//msgp:ignore Server

// Level numbers a set of features that a server supports or that a cluster has activated.
type Level int

const (
	// Previous is the level of the last release, whose agents work beside those of this one.
	Previous Level = 56
	// PreviousRelease is that release.
	PreviousRelease = "0.5.0"
	// Newest is the level of this release.
	Newest Level = Previous + 1
)

// CheckAgent returns an error if an agent, which understands up to a level, is too old to work beside this release. who names it.
func CheckAgent(who string, understands Level) error {
	if understands >= Previous {
		return nil
	}
	return fmt.Errorf("%s is older than Steppe %s, and cannot work beside this version: stop all agents, replace their binaries, and start them again. "+
		"Tasks keep running meanwhile", who, PreviousRelease)
}

// Active is the row in the state that holds the cluster's level.
type Active struct {
	Level       Level
	ActivatedAt int64 // unix ns
	CreateIndex uint64
	ModifyIndex uint64
}

// Server describes a server for the purpose of deciding which level can be activated.
type Server struct {
	ID   string
	Name string
	// Understands is the highest level that the server has announced, or 0 if that is unknown.
	Understands Level
	// Status is its gossip status: alive, failed, left or unknown.
	Status string
	// Member is true when it is in the raft configuration.
	Member bool
	// Holds is true if the server is configured for manual activation of levels.
	Holds bool
	// OnTrial is true if the server may still return to an older binary, by itself or through steppe upgrade -back.
	OnTrial bool
}

// counts reports whether the server's level matters: it is a raft member, or may rejoin.
func (s Server) counts() bool { return s.Member || s.Status == "alive" || s.Status == "failed" }

// Common returns the highest feature level that all relevant servers support, clamped between the parameters now (the current
// level) and newest. The result lacking describes each server that does not support newest.
func Common(now, newest Level, servers []Server) (level Level, lacking []string) {
	level = newest
	for _, s := range servers {
		if !s.counts() || s.Understands >= newest {
			continue
		}
		level = min(level, s.Understands)
		lacking = append(lacking, s.lack(newest))
	}
	slices.Sort(lacking)
	return max(level, now), lacking
}

func (s Server) lack(newest Level) string {
	name := cmp.Or(s.Name, s.ID)
	if s.Understands == 0 {
		return fmt.Sprintf("%s is not seen by gossip, so what it understands is not known", name)
	}
	text := fmt.Sprintf("%s understands level %d, not %d", name, s.Understands, newest)
	if s.Status != "alive" {
		text += " (" + s.Status + ")"
	}
	return text
}

// Held returns the names of the servers that are configured for manual activation of levels, or are on trial. One that is stopped
// counts too, because it may be about to get its old binary back.
func Held(servers []Server) []string {
	var out []string
	for _, s := range servers {
		if (s.Holds || s.OnTrial) && s.counts() {
			out = append(out, s.Name)
		}
	}
	slices.Sort(out)
	return out
}

// Check returns why level cannot be activated now, or nil if it can.
func Check(level, now, newest Level, servers []Server) error {
	switch {
	case level <= now:
		return fmt.Errorf("the cluster is at feature level %d already", now)
	case level > newest:
		return fmt.Errorf("feature level %d is not known to the leader's binary, which understands up to %d", level, newest)
	}
	if i := slices.IndexFunc(servers, func(s Server) bool { return s.OnTrial && s.counts() }); i >= 0 {
		return fmt.Errorf("feature level %d cannot be activated while %s may return to its old binary: finish steppe upgrade first", level, servers[i].Name)
	}
	if common, lacking := Common(now, level, servers); common < level {
		return fmt.Errorf("feature level %d cannot be activated: %s; upgrade these servers, or remove them if they are gone for good",
			level, strings.Join(lacking, ", "))
	}
	return nil
}
