package main

import (
	"fmt"
	"regexp"
	"strings"
)

// headline is a row of the README's table. It repeats a figure of the results, and its ratio to a peer's.
type headline struct {
	name, part, row string
	peer, peerRow   string // peer has a %s for the figure of peerRow
}

func headlineBesideSwarm(name, row string) headline {
	return headline{name, "swarm", row, "%s the speed of Docker Swarm", row + againstSwarm}
}

var headlines = []headline{
	headlineBesideSwarm("a stack of one service is deployed", "a new stack of one service"),
	headlineBesideSwarm("fifty replicas run", "fifty replicas"),
	headlineBesideSwarm("ten replicas are updated, two at a time", "an update of ten replicas"),
	headlineBesideSwarm("a lost machine's replica runs elsewhere", "a lost machine's replica runs elsewhere"),
	{"memory with fifty replicas", "swarm", "memory with fifty replicas", "%s that of Docker Swarm", "the same, against Swarm's"},
	{"a PostgreSQL replica takes over after a power cut", "postgres", "power cut of the primary → writes resume",
		"%s the time of Patroni", "the same, against Patroni"},
	{"2 GB of PostgreSQL are restored to an instant", "postgres", "2 GB restored to an instant", "%s the time of pgBackRest", "the same, against pgBackRest"},
	{"a container is started", "containers", "submit → running", "%s the time of `podman run`", "the same, against podman run -d without a network"},
	{"the ingress serves a request over TLS", "ingress", "a request over TLS, processor time", "%s the processor time of Traefik", "the same, against Traefik"},
	{"300 MB are backed up", "backup", "300 MB backed up", "%s the time of restic", "the same, against restic"},
}

// figure returns what the page of results has for a row of a part.
func figure(results, name, row string) string {
	section := part{name: name}.section().FindString(results)
	_, rest, found := strings.Cut(section, "\n| "+row+" | ")
	if !found {
		return "not measured"
	}
	value, _, _ := strings.Cut(rest, " |")
	return value
}

// tableBody matches the rows of a table, with the line that parts them from its head.
var tableBody = regexp.MustCompile(`(?m)^\|---.*\n(?:\|.*\n)*`)

// withHeadlines fills the table of the README from the page of results.
func withHeadlines(readme, results string) string {
	var b strings.Builder
	b.WriteString("|---|---|---|\n")
	for _, h := range headlines {
		peer := fmt.Sprintf(h.peer, figure(results, h.part, h.peerRow))
		fmt.Fprintf(&b, "| %s | %s | %s |\n", h.name, figure(results, h.part, h.row), peer)
	}
	return tableBody.ReplaceAllLiteralString(readme, b.String())
}
