package platform

import "strings"

func (r *reader) railway(root *node) {
	root.ignore("$schema")
	production := root.get("environments").get("production")
	for _, level := range []*node{root, production} {
		level.get("build").ignore("builder", "nixpacksVersion", "railpackVersion", "buildEnvironment")
		level.get("deploy").ignore("runtime", "region", "healthcheckTimeout", "restartPolicyMaxRetries")
		for _, region := range level.get("deploy").get("multiRegionConfig").fields() {
			region.is(table) // only its number of replicas is worth a line
		}
	}
	setting := func(section, key string) *node {
		base, own := root.get(section).get(key), production.get(section).get(key)
		if own.asked { // it is in the file, if only as null
			return own
		}
		return base
	}
	command := func(section, key string) string { return strings.Join(setting(section, key).texts(), " && ") }
	r.Build = command("build", "buildCommand")
	r.dockerfile(setting("build", "dockerfilePath"))
	r.process("release", command("deploy", "preDeployCommand"))
	r.health(setting("deploy", "healthcheckPath"))
	start := setting("deploy", "startCommand").text()
	if schedule := setting("deploy", "cronSchedule"); schedule.empty() {
		r.process("web", start)
	} else {
		r.leave(schedule, "the schedule and its start command (see steppe cron add)")
	}
	if mount := setting("deploy", "requiredMountPath"); !mount.empty() {
		r.volume(mount)
	}
}
