package detect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	maxProcesses = 32
	web, release = apps.WebProcess, "release"
)

var (
	processLine = lazy.Regexp(`^([\w-]+)\s*:\s*(\S.*)$`)
	// lastScript matches a command that ends with the call of a package's script, and its arguments.
	lastScript = lazy.Regexp(`^((?:.*(?:&&|;))?\s*)((?:\w+=\S+ +)*)(?:npm|yarn|pnpm)(?: run(?:-script)?)? (\w[\w:.-]*)(?: --( [^;&|]*))?\s*$`)
	crossEnv   = lazy.Regexp(`\bcross-env +`)
	sequence   = lazy.Regexp(`\s*(&&|;|\n)\s*`)
	// intricate matches a script that cannot be taken apart at its separators.
	intricate = lazy.Regexp(`(?m)^\s*(if|for|while|case|function)\b|<<|\\$|[(\x60]|["'].*(&&|;).*["']`)
	migration = lazy.Regexp(`manage\.py migrate|prisma (migrate deploy|db push)|drizzle-kit (migrate|push)|\b(rails|rake) db:(migrate|prepare)|` +
		`artisan migrate|ecto\.migrate|flask db upgrade|alembic upgrade|knex migrate:latest|sequelize\S* db:migrate|doctrine:migrations:migrate`)
	seeding = lazy.Regexp(`\bseed\b|manage\.py (loaddata|createsuperuser|createcachetable)|fixtures:load`)
	// routine matches the steps of another platform's build that every recipe has in its own way.
	routine = lazy.Regexp(`^(set -.*|corepack .*|yarn( --\S+)*|(npm|yarn|pnpm|bun) (ci|i|install)( --\S+)*|(poetry|pipenv|bundle|composer) install.*|` +
		`uv sync.*|(python3? -m )?pip3? install (-r requirements\.txt|(-U|--upgrade) pip)|.*manage\.py collectstatic.*|.* assets:(precompile|clean))$`)
	shellScript = lazy.Regexp(`^(?:(?:ba)?sh +)?(?:\./)?([\w/-]+\.sh)$`)
	simpleLine  = lazy.Regexp(`^\w[^;&|\\<>(\x60]*$`)
	blockStart  = lazy.Regexp(`(^|;)\s*(if|for|while|until|case)\s|\{$`)
	blockEnd    = lazy.Regexp(`(^|;)\s*(fi|done|esac|\})(\s|;|$)`)
	commentLine = lazy.Regexp(`(?m)(^|\s)#.*$`)
)

// procfile returns the commands for a shell by their names, such as web and release. Without a Procfile there are none.
func (p *project) procfile() map[string]string {
	if wrong := p.Has("procfile", "Procfile.txt"); wrong != "" && p.Has("Procfile") == "" {
		p.fail("%s would not be read: rename it to Procfile", wrong)
	}
	processes := map[string]string{}
	for i, line := range strings.Split(p.Read(p.Use("Procfile")), "\n") {
		line = strings.TrimSpace(line)
		switch m := processLine().FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case !utf8.ValidString(line):
			p.fail("Procfile:%d: save the file as UTF-8", i+1)
		case strings.ContainsFunc(line, func(r rune) bool { return r != '\t' && !unicode.IsPrint(r) }):
			p.fail("Procfile:%d: the line has an invisible character, such as a no-break space: type it again", i+1)
		case m == nil:
			p.fail("Procfile:%d: write a name, a colon and a command on one line, such as web: npm start", i+1)
		case processes[strings.ToLower(m[1])] != "":
			p.fail("Procfile:%d: %s is there twice: remove one, or join the commands with &&", i+1, m[1])
		case len(processes) == maxProcesses:
			p.fail("Procfile:%d: there are more than %d processes", i+1, maxProcesses)
		case m[1] == "console" || m[1] == "rake": // on Heroku, these are shortcuts for heroku run
			p.note("the Procfile's %s is not started: use steppe exec", m[1])
		default:
			processes[strings.ToLower(m[1])] = m[2]
		}
	}
	return processes
}

// Web returns the start command that the project or its user gives, or "".
func (p *project) Web() string { return p.Processes[web] }

// expandScript replaces the call of a package's script at the end of a command with that script. npm, Yarn and pnpm start it in a
// shell, which keeps SIGTERM from the app.
func (p *project) expandScript(command string) string {
	for range maxScripts {
		m := lastScript().FindStringSubmatch(command)
		if m == nil || p.Script(m[3]) == "" || strings.Contains(m[1], "cd ") || strings.Contains(p.Script(m[3]), "npm_") {
			break
		}
		command = m[1]
		if m[2] != "" {
			command += "export " + m[2] + "&& "
		}
		if p.Script("pre"+m[3]) != "" {
			command += p.Manager() + " run pre" + m[3] + " && "
		}
		command += crossEnv().ReplaceAllString(p.Script(m[3]), "") + m[4]
	}
	return command
}

// adapt returns a command as the recipe's image runs it.
func (p *project) adapt(command string) string {
	if p.Part("expand-scripts") != "" {
		command = p.expandScript(command)
	}
	for _, rule := range p.list("replace") {
		pattern, replacement, _ := strings.Cut(rule, " => ")
		command = regexp.MustCompile(pattern).ReplaceAllString(command, replacement)
	}
	return command
}

// steps returns the simple commands of a sequence. It looks into the project's scripts for migrations.
func (p *project) steps(command string, budget *int) (list []string) {
	for _, step := range sequence().Split(strings.TrimSpace(command), -1) {
		inner := commentLine().ReplaceAllString(p.Read(captured(shellScript().FindStringSubmatch(step))), "")
		isFile := inner != ""
		if m := lastScript().FindStringSubmatch(step); m != nil && m[2]+m[4] == "" {
			inner = p.Script("pre"+m[3]) + "\n" + p.Script(m[3]) + "\n" + p.Script("post"+m[3])
		}
		*budget--
		if inner != "" && *budget > 0 && !intricate().MatchString(inner) {
			if parts := p.steps(inner, budget); isFile || slices.ContainsFunc(parts, migration().MatchString) {
				list = append(list, parts...)
				continue
			}
		}
		if step != "" {
			list = append(list, step)
		}
	}
	return list
}

// withoutMigrations moves the migrations of a build to the release, because a build cannot reach the database. It drops other
// steps only until the build changes its directory, since the recipe has done nothing there.
func (p *project) withoutMigrations(command string, drop func(string) bool) string {
	if intricate().MatchString(command) {
		return command
	}
	var kept, moved []string
	elsewhere := false
	isMoved := func(step string) bool {
		found := migration().MatchString(step) || len(moved) > 0 && seeding().MatchString(step)
		if found {
			moved = append(moved, step)
		}
		return found
	}
	for _, step := range p.steps(command, new(10*maxScripts)) {
		elsewhere = strings.HasPrefix(step, "cd ") && step != "cd .." || elsewhere && step != "cd .."
		if file := captured(shellScript().FindStringSubmatch(step)); file != "" {
			kept = append(kept, p.withoutLines(file, func(line string) bool { return isMoved(line) || drop(line) })+step)
		} else if !isMoved(step) && (elsewhere && !strings.Contains(step, "collectstatic") || !drop(step)) {
			kept = append(kept, step)
		}
	}
	if migrations := strings.Join(moved, " && "); migrations != "" && p.Processes[release] == "" && p.Output() == "" {
		p.Processes[release] = migrations
		p.note("%q runs as the release command, and not in the build", migrations)
	}
	return strings.Join(kept, " && ")
}

// withoutLines returns a command that empties some unconditional lines of a script which cannot be taken apart, and && after it.
func (p *project) withoutLines(file string, unwanted func(line string) bool) string {
	var edits []string
	depth, continued := 0, false
	for i, line := range strings.Split(p.Read(file), "\n") {
		line = strings.TrimRight(commentLine().ReplaceAllString(line, ""), " \t\r")
		if strings.HasPrefix(line, "cd ") {
			break
		}
		depth += len(blockStart().FindAllString(line, -1)) - len(blockEnd().FindAllString(line, -1))
		if depth == 0 && !continued && simpleLine().MatchString(line) && !strings.HasPrefix(line, "set ") && unwanted(line) {
			edits = append(edits, fmt.Sprint(i+1, "s/.*/:/"))
		}
		continued = strings.HasSuffix(line, `\`)
	}
	if len(edits) == 0 {
		return ""
	}
	return "sed -i '" + strings.Join(edits, ";") + "' " + file + " && "
}

// Build returns the user's build command, or else that of the platform's file, or else the recipe's. It may be empty.
func (p *project) Build() string {
	if p.Options.Build != "" {
		return p.Options.Build
	}
	if own := p.withoutMigrations(p.Platform.Build, routine().MatchString); own != "" {
		return own
	}
	return p.withoutMigrations(p.Part("build"), func(string) bool { return false })
}

// isWorker reports whether a worker has a command already, as a chat bot does whose start script is in its Procfile.
func (p *project) isWorker(command string) bool {
	plain := func(command string) string { return strings.ReplaceAll(p.adapt(command), " ./", " ") }
	return command != "" && slices.ContainsFunc(seq.SortedKeys(p.Processes), func(name string) bool {
		return name != release && plain(p.Processes[name]) == plain(command)
	})
}

// Command returns the image's CMD: the web process, or else the recipe's guess, or else a worker.
func (p *project) Command() string {
	command := p.Web()
	if command == "" && !p.isWorker(p.Part("start")) {
		command = p.Part("start")
		if command != "" && slices.ContainsFunc(seq.SortedKeys(p.Processes), func(name string) bool { return name != release }) {
			p.note("no web process is named, so %q is one. If the app has only workers, end it with steppe set -count 0", p.adapt(command))
		}
	}
	for _, name := range seq.SortedKeys(p.Processes) {
		if command == "" && name != release {
			command, p.OnlyWorkers = p.Processes[name], true
		}
	}
	if command == "" {
		p.fail("this is a %s project, but nothing says how to start it: name the command, as in -start '%s', or add a Procfile with it after web:",
			p.Kind, strings.Join(p.list("example"), "' or -start '"))
	}
	return p.adapt(command)
}

// Ending returns the last lines of a server's Dockerfile.
func (p *project) Ending() (lines string) {
	command := p.Command()
	p.Development = DevelopmentServer(p.sub(), command)
	command = apps.WithExec(command)
	if before := p.Part("before-start"); before != "" {
		lines = "COPY <<'END' /etc/before-start.sh\n" + before + "\nEND\nENV " + apps.EnvBeforeStart + `=". /etc/before-start.sh"` + "\n"
		command = apps.BeforeStart + command
	}
	if !p.OnlyWorkers {
		port := cmp.Or(p.Part("port"), "8080")
		if p.Platform.Port != 0 {
			port = fmt.Sprint(p.Platform.Port)
		}
		lines += "ENV PORT=" + port + "\nEXPOSE " + port + "\n"
	}
	return lines + "CMD " + inShell(command)
}

// inShell returns a command in the JSON form of a Dockerfile, in which no character means anything to its parser.
func inShell(command string) string { return jsonList([]string{"/bin/sh", "-c", command}) }

func jsonList(words []string) string {
	var list strings.Builder
	encoder := json.NewEncoder(&list)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(words) // strings always encode
	return strings.TrimSpace(list.String())
}

// runArgument returns a command for RUN, in the plain form where that is safe.
func runArgument(command string) string {
	if strings.ContainsAny(command, "\r\n\\<[") || strings.HasPrefix(command, "-") {
		return inShell(command)
	}
	return command
}
