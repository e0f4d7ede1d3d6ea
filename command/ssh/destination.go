// Package ssh reaches machines through the system's ssh, so that the user's configuration, agent and jump hosts work.
//
// A Session is a shell on one machine. It can become a Link, which carries calls and connections to Steppe on that machine.
// A Tunnel leads the connections of an API client through such links.
//
// Invariants:
//
//   - A session is one ssh process, so a passphrase or second factor is asked for once.
//   - A destination never becomes an option of ssh. A changed host key is refused, and a new one is never accepted in silence.
//   - Secrets travel on standard input. A password is sent only in answer to sudo's prompt, and no shell evaluates it.
//   - Text from a machine has no control characters.
package ssh

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

const scheme = "ssh://"

// destination is a machine as the user names it: [ssh://][USER@]HOST[:PORT].
type destination struct{ user, host, port string }

// word has no character that a shell would interpret, because ssh puts names into a ProxyCommand.
var word = lazy.Regexp(`^[\w:][\w.:@+%-]*$`)

func parse(text string) (d destination, err error) {
	d.host = strings.TrimPrefix(text, scheme)
	at := strings.LastIndex(d.host, "@")
	if at >= 0 {
		d.user, d.host = d.host[:at], d.host[at+1:]
	}
	if strings.Contains(d.user, ":") {
		return d, fmt.Errorf("the destination for %q has a password: leave it out, and ssh asks for it", d.host)
	}
	valid := at < 0 || word().MatchString(d.user)
	if host, port, err := net.SplitHostPort(d.host); err == nil {
		number, err := strconv.ParseUint(port, 10, 16)
		valid = valid && err == nil && number > 0
		d.host, d.port = host, port
	}
	d.host = strings.TrimSuffix(strings.TrimPrefix(d.host, "["), "]")
	if !valid || !word().MatchString(d.host) {
		return d, fmt.Errorf("%q is not an SSH destination: write USER@HOST, USER@HOST:PORT, or ssh://HOST for a host of your SSH configuration", text)
	}
	return d, nil
}

// Host checks a destination, and returns its host.
func Host(text string) (string, error) {
	d, err := parse(text)
	return d.host, err
}

// Address returns the IP address that a destination names without a port, or else the zero address.
func Address(text string) (a netip.Addr) {
	if d, err := parse(text); err == nil && d.port == "" {
		a, _ = netip.ParseAddr(d.host) // it may be a name
	}
	return a
}

// LooksLike reports whether an argument that could also be a file's name is meant as a destination.
func LooksLike(text string) bool {
	return strings.HasPrefix(text, scheme) || strings.Contains(text, "@")
}

// args returns the end of ssh's options, and the destination.
func (d destination) args() (args []string) {
	if d.user != "" {
		args = append(args, "-l", d.user)
	}
	if d.port != "" {
		args = append(args, "-p", d.port)
	}
	return append(args, "--", d.host)
}

// configured returns the user's settings for a destination. If they are faulty there are none, and the connection says why.
func (d destination) configured(ctx context.Context) map[string]string {
	out, _ := exec.CommandContext(ctx, "ssh", append([]string{"-G"}, d.args()...)...).Output()
	settings := map[string]string{}
	for line := range strings.Lines(strings.ToLower(string(out))) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		settings[name] = value
	}
	return settings
}

// options returns what ssh needs besides the user's settings.
func options(settings map[string]string, batch bool) []string {
	args := []string{"-T", "-x", "-o", "ClearAllForwardings=yes", "-o", "RemoteCommand=none", "-o", "PermitLocalCommand=no"}
	if settings["connecttimeout"] == "none" {
		args = append(args, "-o", "ConnectTimeout=15")
	}
	if settings["serveraliveinterval"] == "0" {
		args = append(args, "-o", "ServerAliveInterval=10")
	}
	switch lax := slices.Contains([]string{"false", "accept-new"}, settings["stricthostkeychecking"]); {
	case batch: // nobody would see the warning about a new key
		args = append(args, "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=yes")
	case lax && slices.Contains([]string{"silent", "quiet", "fatal", "error"}, settings["loglevel"]):
		args = append(args, "-o", "LogLevel=INFO")
		fallthrough
	case lax:
		args = append(args, "-o", "StrictHostKeyChecking=accept-new")
	}
	return args
}
