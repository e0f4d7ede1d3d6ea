package main

import (
	"fmt"
	"regexp"
	"strings"
)

// headline is a row of the README's table. It repeats a figure of the results, and that of its peer if it has one.
type headline struct {
	name, part, row string
	peer, peerRow   string // peer has a %s for the figure of peerRow
}

var headlines = []headline{
	{"a container is started", "containers", "submit → running, p50", "%s the time of `podman run`", "the same, against podman run -d without a network"},
	{"300 MB are backed up", "backup", "300 MB backed up", "%s the time of restic", "the same against restic"},
	{"peak memory of a backup of 100,000 files", "backup", "the same at 100,000 files",
		"restic: up to %s", "restic's peak memory of a backup, the worst of the three"},
	{"100 MB of logs are searched for a word", "logs", "100 MB searched for a word, processor time",
		"%s the speed of zstdgrep", "that speed, against zstdgrep's"},
	{"encrypted traffic between two machines", "network", "the same through the tunnel",
		"not encrypted: %s", "download between two machines, from a published port"},
	{"one durable write of the cluster's state", "raft", "one writer, p50", "%s the time of a plain fsync", "the same against a raw append and fsync"},
	{name: "memory of an idle machine's agent", part: "node", row: "idle node of steppe init, memory"},
	{name: "instances placed, of one job of 50,000", part: "server", row: "placements, one job of 50,000"},
	{name: "writes resume after the leader is killed", part: "failover", row: "leader killed, median"},
	{name: "a lost machine's tasks run elsewhere", part: "loss", row: "machine cut off → its tasks run elsewhere, median"},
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
		peer := ""
		if h.peer != "" {
			peer = fmt.Sprintf(h.peer, figure(results, h.part, h.peerRow))
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", h.name, figure(results, h.part, h.row), peer)
	}
	return tableBody.ReplaceAllLiteralString(readme, b.String())
}
