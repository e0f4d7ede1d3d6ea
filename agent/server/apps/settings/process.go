package settings

import (
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const maxStopTimeout = 24 * time.Hour

// process changes how the first of the services starts and is checked, and how all of them stop.
func (d *draft) process(units []apps.Unit, c *apps.Change) error {
	if c.Start != "" {
		if err := d.setStart(units[0], c.Start); err != nil {
			return err
		}
	}
	if c.Port != 0 {
		if err := d.setPort(units[0], c.Port); err != nil {
			return err
		}
	}
	if c.Health != "" {
		if err := d.setHealth(units[0], c.Health); err != nil {
			return err
		}
	}
	if c.StopTimeout != 0 {
		return d.setStopTimeout(units, c.StopTimeout)
	}
	return nil
}

func (d *draft) setStart(u apps.Unit, command string) error {
	command = strings.TrimSpace(command)
	switch {
	case u.Image() == "":
		return invalid("%s has the driver %s, which runs no image: change the command in its file", u.Name(), u.Task.Driver)
	case command == "" || apps.CheckEnv("start", command) != nil:
		return invalid("a start command is UTF-8 text of at most %d KiB, such as 'node dist/main.js'", apps.MaxValueBytes>>10)
	}
	u.SetStart(command)
	d.because("start command set")
	return nil
}

func (d *draft) setHealth(u apps.Unit, path string) error {
	unusual := func(r rune) bool { return r <= ' ' || r >= unicode.MaxASCII || strings.ContainsRune("#{}\\", r) }
	_, err := url.ParseRequestURI(path)
	switch {
	case err != nil || path[0] != '/' || strings.HasPrefix(path, "//") || len(path) > maxNameBytes || strings.ContainsFunc(path, unusual):
		return invalid("%.80q is not a health path: write what follows the host in a URL, such as /up", path)
	case len(u.HTTPPorts()) != 1:
		return invalid("%s has no HTTP port to check, or several: first give it a domain, with steppe domain add -port", u.Name())
	}
	u.Set(apps.KindHealth, path)
	d.because("health path %s", path)
	return nil
}

// readsPort reports whether a service is known to listen at the port in its variable PORT.
func readsPort(u apps.Unit) bool {
	return u.Process() == apps.WebProcess || u.Port() != 0 && u.Task.Env[apps.EnvPort] == strconv.Itoa(u.Port())
}

func (d *draft) setPort(u apps.Unit, port int) error {
	if err := u.CheckPort(port); err != nil {
		return err
	}
	if u.Port() == 0 {
		return invalid("%s has no HTTP port to change, or several: give the port with its domain, as in steppe domain add -port %d", u.Name(), port)
	}
	if readsPort(u) || d.role != "" && u.HasVariable(apps.EnvPort) {
		u.SetEnv(apps.EnvPort, strconv.Itoa(port))
	}
	if u.Process() == "" {
		u.Set(apps.KindPort, strconv.Itoa(port))
	}
	d.because("port %d", port)
	return nil
}

// beforeNewPort must precede a change of the variable PORT to a value, or to "" if it is unset. It has the service's routes follow.
func (d *draft) beforeNewPort(u apps.Unit, value string) error {
	port, _ := strconv.Atoi(value)
	moved := u.Setting(apps.KindPort, "")
	switch follows := readsPort(u) || d.role != ""; {
	case !follows:
		if port != 0 && u.Port() != 0 && u.Port() != port && u.Group.HasRoutes() {
			d.warn("the routes of %s still lead to port %d. If it listens at $PORT: steppe set %[1]s -port %[3]d", u.Name(), u.Port(), port)
		}
	case value != "" && u.CheckPort(port) != nil:
		return invalid("PORT: %w", u.CheckPort(port))
	case value == "" && moved != nil:
		u.Unset(moved)
	case value != "" && u.Process() == "" && (d.role == "" || moved != nil):
		u.Set(apps.KindPort, value)
	}
	return nil
}

// unsetPort brings back the file's port.
func unsetPort(u apps.Unit) {
	if s := u.Setting(apps.KindEnv, apps.EnvPort); s != nil && readsPort(u) {
		u.Unset(s)
	}
	if s := u.Setting(apps.KindPort, ""); s != nil {
		u.Unset(s)
	}
}

func (d *draft) setStopTimeout(units []apps.Unit, limit time.Duration) error {
	if limit < time.Second || limit > maxStopTimeout {
		return invalid("the time to stop must be between 1s and 24h, and is %s", limit)
	}
	for _, u := range units {
		u.Set(apps.KindStopTimeout, limit.String())
		d.markScope(u, apps.KindStopTimeout, "")
	}
	if limit > model.DefaultMaxKillTimeout {
		d.warn("a node waits at most an hour, unless its agent's client.max_kill_timeout is raised to %s", limit)
	}
	d.because("%s to stop", limit)
	return nil
}
