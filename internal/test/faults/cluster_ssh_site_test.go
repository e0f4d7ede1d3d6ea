package faults

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const sudoPassword = "open-sesame"

// bootScript makes a machine without Steppe out of namespaces. It lasts as long as its input. The user "deploy" needs a password for sudo.
const bootScript = `mkdir -p lib bin etc root/.ssh deploy/.ssh
	mount -t tmpfs tmpfs etc; mkdir etc/upper etc/work
	mount -t overlay -o "lowerdir=/etc,upperdir=$PWD/etc/upper,workdir=$PWD/etc/work" overlay /etc
	mount --bind lib /var/lib; mount --bind bin /usr/local/bin; mount -t tmpfs -o mode=755 tmpfs /run; mount -t tmpfs tmpfs /var/log
	[ ! -e /usr/bin/steppe ] || mount --bind /dev/null /usr/bin/steppe
	mount --make-rshared /
	rm -rf /etc/steppe.d /etc/hosts /etc/sudoers /run/sshd; mkdir /run/sshd
	hostname "$0"; echo "127.0.0.1 localhost $0" >/etc/hosts
	sed -i '/^root:/d; /^deploy:/d' /etc/passwd /etc/shadow
	printf 'root:x:0:0::%s/root:/bin/sh\ndeploy:x:4321:4321::%s/deploy:/bin/sh\n' "$PWD" "$PWD" >>/etc/passwd
	printf '%s:*:20000::::::\n' root deploy >>/etc/shadow; chown 4321 deploy
	printf 'Defaults env_reset, logfile=%s/sudo.log, secure_path=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\ndeploy ALL=(ALL) ALL\n' "$PWD" >/etc/sudoers
	echo "deploy:$PASSWORD" | chpasswd
	ssh-keygen -q -t ed25519 -N '' -f host_key
	nft 'table inet closed { chain in { type filter hook input priority 0; ip saddr ` + subnet + `11 tcp dport 4646 drop; }; }'
	/usr/sbin/sshd -f /dev/null -h "$PWD/host_key" -E "$PWD/sshd.log" -o "AuthorizedKeysFile=$1" -o StrictModes=no -o AllowTcpForwarding=no
	echo ready; cat >/dev/null`

// sshSite is a laptop with only the command line, and machines with only OpenSSH and sudo. The API's port is closed to the laptop.
type sshSite struct {
	*Site
	laptop *sshMachine
}

// sshMachine is reached through a relay, which counts and breaks its connections.
type sshMachine struct {
	*Agent
	dir string
	pid int

	mu     sync.Mutex
	conns  []net.Conn
	logins int
}

func newSSHSite(t *testing.T) *sshSite {
	s := &sshSite{Site: NewSite(t, Namespaces)}
	s.laptop = s.boot("laptop")
	s.laptop.sh(`ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; cp ~/.ssh/id_ed25519.pub "$0"`, filepath.Join(s.dir, "authorized_keys"))
	return s
}

func (s *sshSite) boot(name string) *sshMachine {
	m := &sshMachine{Agent: s.Agent(name, ""), dir: filepath.Join(s.dir, name, "machine")}
	m.DataDir = filepath.Join(m.dir, "lib", "steppe")
	must(0, os.Mkdir(m.dir, 0o755))
	cmd := exec.Command("nsenter", "--net=/run/netns/"+s.space(name), "unshare", "--mount", "--propagation=slave", "--uts", "--pid", "--fork", "--mount-proc",
		"sh", "-ec", bootScript, name, filepath.Join(s.dir, "authorized_keys"))
	cmd.Dir, cmd.Stderr = m.dir, os.Stderr
	cmd.Env = []string{"PATH=/usr/sbin:/sbin:" + os.Getenv("PATH"), "PASSWORD=" + sudoPassword}
	power, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	must(0, cmd.Start())
	s.t.Cleanup(func() {
		if s.t.Failed() {
			log, _ := os.ReadFile(filepath.Join(m.dir, "sshd.log"))
			s.t.Logf("--- sshd of %s\n%s", name, log[max(len(log)-1000, 0):])
		}
		power.Close()
		s.thawGroups()
		_ = cmd.Wait() // by now the machine has no process
	})
	if _, err := io.ReadFull(out, make([]byte, len("ready\n"))); err != nil {
		s.t.Fatalf("%s does not boot: %v", name, err)
	}
	m.pid = cmd.Process.Pid
	return m
}

// machine boots a machine that the laptop's SSH configuration knows by its name.
func (s *sshSite) machine(name string) *sshMachine {
	m := s.boot(name)
	l := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", subnet+"1:0") }))
	s.t.Cleanup(func() { l.Close(); m.cut() })
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			far, err := s.dial(context.Background(), "tcp", m.Addr+":22")
			if err != nil {
				near.Close()
				continue
			}
			m.mu.Lock()
			m.conns = append(m.conns, near, far)
			m.logins++
			m.mu.Unlock()
			for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
				go func() { io.Copy(ends[0], ends[1]); ends[0].Close() }()
			}
		}
	}()
	s.laptop.sh(`printf 'Host %s\n HostKeyAlias %s\n HostName %s\n Port %s\n' $0 $0 $1 $2 >>~/.ssh/config; echo "$0 $(cat "$3")" >>~/.ssh/known_hosts`,
		name, subnet+"1", fmt.Sprint(l.Addr().(*net.TCPAddr).Port), filepath.Join(m.dir, "host_key.pub"))
	return m
}

// cut breaks the machine's SSH connections, and returns how many it has had since the last cut.
func (m *sshMachine) cut() (logins int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		c.Close()
	}
	logins, m.logins, m.conns = m.logins, 0, nil
	return logins
}

// run returns a command of root on the machine, which has no terminal.
func (m *sshMachine) run(args ...string) *exec.Cmd {
	ns := fmt.Sprintf("/proc/%d/ns/", m.pid)
	enter := []string{"--mount=" + ns + "mnt", "--uts=" + ns + "uts", "--net=" + ns + "net", "--pid=" + ns + "pid_for_children", "env", "-C", m.dir}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	cmd.Env = []string{"HOME=" + filepath.Join(m.dir, "root"), "PATH=/usr/local/bin:/usr/sbin:/sbin:" + os.Getenv("PATH")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

func (m *sshMachine) sh(script string, args ...string) string {
	m.site.t.Helper()
	out, err := m.run(append([]string{"sh", "-ec", script}, args...)...).CombinedOutput()
	if err != nil {
		m.site.t.Fatalf("%s on %s: %v: %s", script, m.Name, err, out)
	}
	return strings.TrimSpace(string(out))
}

// awaitState waits until the machine has nothing of Steppe, or with whole set, a complete installation.
func (m *sshMachine) awaitState(whole bool) {
	m.site.t.Helper()
	want := map[bool]string{true: "/etc/steppe.d /usr/local/bin/steppe /var/lib/steppe"}[whole]
	m.site.Await(m.Name+" has nothing half made", Patience, func() error {
		got := m.sh(`ls -d /etc/steppe.d /etc/steppe.d/.unfinished /usr/local/bin/steppe /usr/local/bin/.steppe* /var/lib/steppe 2>/dev/null | xargs`)
		if got != want {
			return fmt.Errorf("it has %q, want %q", got, want)
		}
		return nil
	})
}

// typed runs a command of the laptop on a terminal, and types sudo's password when asked. watch sees the output so far whenever it grows.
func (s *sshSite) typed(watch func(string), args ...string) (code int, output string) {
	keys := must(os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0))
	defer keys.Close()
	must(0, unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0))
	tty := must(os.OpenFile(fmt.Sprint("/dev/pts/", must(unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN))), os.O_RDWR|unix.O_NOCTTY, 0))
	defer tty.Close()
	cmd := s.laptop.run(append([]string{Binary}, args...)...)
	out := must(cmd.StdoutPipe())
	cmd.Stdin, cmd.Stderr = tty, cmd.Stdout
	must(0, cmd.Start())
	defer time.AfterFunc(6*Patience, func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }).Stop()
	var all bytes.Buffer
	for chunk, answered := make([]byte, 4096), 0; ; {
		n, err := out.Read(chunk)
		all.Write(chunk[:n])
		if err != nil {
			break
		}
		if strings.Count(all.String(), "Password for sudo") > answered {
			answered++
			must(keys.WriteString(sudoPassword + "\n"))
		}
		if watch != nil {
			watch(all.String())
		}
	}
	_ = cmd.Wait() // the code is returned
	s.t.Logf("%s steppe %s\n%s", time.Now().Format(time.TimeOnly), strings.Join(args, " "), &all)
	return cmd.ProcessState.ExitCode(), all.String()
}

// steppe runs a command of the laptop, which must end with a code and print what matches a pattern.
func (s *sshSite) steppe(want int, pattern string, args ...string) string {
	s.t.Helper()
	code, out := s.typed(nil, args...)
	if code != want || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
		s.t.Fatalf("steppe %s: got exit %d, want %d and %q", strings.Join(args, " "), code, want, pattern)
	}
	return out
}

// broken runs a command, and breaks a machine's connection once the command has printed a text and ready has returned.
func (s *sshSite) broken(m *sshMachine, at string, ready func(), args ...string) {
	s.t.Helper()
	var once sync.Once
	code, out := s.typed(func(sofar string) {
		if strings.Contains(sofar, at) {
			once.Do(func() { ready(); m.cut() })
		}
	}, args...)
	if code != 1 || !regexp.MustCompile(`(?s)Error: .*@`+m.Name+`: .*(Nothing was changed|Run the same command again)`).MatchString(out) {
		s.t.Fatalf("a break at %q: got exit %d, want 1 and a message that names %s", at, code, m.Name)
	}
}

// begun returns a function that waits until init or join has begun to change the machine.
func (m *sshMachine) begun() func() {
	return func() {
		m.site.Await(m.Name+" has begun", Patience, func() error { _, err := os.Stat(m.DataDir); return err })
	}
}
