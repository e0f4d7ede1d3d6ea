package mcp

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
)

// stopPatience is how long a cancelled command may take to tidy up.
const stopPatience = 10 * time.Second

// commands runs this program's commands with the agent's token.
type commands struct {
	program, dir string
	env          []string
	client       *api.Client
}

// environment returns all that a command gets: the agent's token, the directory to which it is confined, and what it needs to connect.
func environment(cfg api.Config, contextName, dir string) []string {
	env := []string{
		"NO_COLOR=1", "STEPPE_TOKEN=" + cfg.Token, base.MCPTokenVariable + "=" + cfg.Token, confine.Variable + "=" + dir,
		"STEPPE_CONTEXT=" + cmp.Or(contextName, base.NoContext), "STEPPE_NAMESPACE=" + cfg.Namespace, "STEPPE_REGION=" + cfg.Region,
		"STEPPE_CACERT=" + cfg.TLS.CACert, "STEPPE_CAPATH=" + cfg.TLS.CAPath, "STEPPE_TLS_SERVER_NAME=" + cfg.TLS.ServerName,
		"STEPPE_CLIENT_CERT=" + cfg.TLS.ClientCert, "STEPPE_CLIENT_KEY=" + cfg.TLS.ClientKey,
		"STEPPE_SKIP_VERIFY=" + strconv.FormatBool(cfg.TLS.SkipVerify),
	}
	if contextName == "" {
		env = append(env, "STEPPE_ADDR="+cfg.Address)
	}
	// Without ProgramData, the ssh of Windows exits and says nothing.
	for _, name := range strings.Fields(`PATH HOME USER TZ TMPDIR XDG_CONFIG_HOME XDG_RUNTIME_DIR SSH_AUTH_SOCK SSL_CERT_FILE SSL_CERT_DIR
		HTTP_PROXY HTTPS_PROXY NO_PROXY http_proxy https_proxy no_proxy APPDATA USERPROFILE SYSTEMROOT TEMP ProgramData`) {
		if value, set := os.LookupEnv(name); set {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// line is a command line. Options are written as -name=value and arguments follow --, so no text of an agent becomes an option.
type line struct {
	name          string
	options, args []string
}

func command(name string, args ...string) *line {
	return &line{name: name, args: seq.Select(args, func(arg string) bool { return arg != "" })}
}

// with adds an option once for each value that is not empty.
func (l *line) with(option string, values ...string) *line {
	for _, value := range values {
		if value != "" {
			l.options = append(l.options, "-"+option+"="+value)
		}
	}
	return l
}

func (l *line) when(option string, set bool) *line {
	if set {
		l.with(option, "true")
	}
	return l
}

func (l *line) words() []string {
	return append(append(append(strings.Fields(l.name), l.options...), "--"), l.args...)
}

// run writes a command's output to out, and reports whether it has succeeded. An error means that it has not run to its end.
func (c *commands) run(ctx context.Context, l *line, out io.Writer) (bool, error) {
	cmd := exec.CommandContext(ctx, c.program, l.words()...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = c.dir, c.env, out, out
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = stopPatience
	err := cmd.Run()
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	if errors.As(err, new(*exec.ExitError)) {
		return false, nil
	}
	return err == nil, err
}
