package mutants

// beforeTheJudge are faults that Steppe once had, and that the judge of the real cluster finds.
var beforeTheJudge = []mutant{
	{"judge: a deploy passes while its site has failed", "engine/apply/release.go",
		"have.HasRoutes() || ", "", realAgents("TestWeek/broken-site")},
	{"judge: the check of backups passes while a log is not shipped", "command/backup/status.go",
		`v.Unsaved != "" && !v.Deleted`, "false", realAgents("TestWeek/unshipped-log")},
	{"judge: the status of backups passes after a failed verification", "command/backup/status.go",
		"showUncovered(o, s)\n\t\treturn problem(s)", "showUncovered(o, s)\n\t\treturn nil", realAgents("TestWeek/damaged-backup")},
	{"judge: an asynchronous replica is called in sync", "command/db/replica.go",
		"r.InSync && r.Asynchronous", "false", realAgents("TestWeek/asynchronous-commits")},
	{"judge: a volume without its directory stays ready", "agent/client/disk.go",
		"c.checkVolumes()", "", realAgents("TestWeek/vanished-volume")},
}
