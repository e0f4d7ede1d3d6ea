package faults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// dockerImages has the settings of the cases' images, which all have busybox.
var dockerImages = map[string]string{
	"box":        `"Env": ["PATH=/bin"]`,
	"configured": `"Env": ["PATH=/bin", "COLOUR=blue"], "User": "app", "WorkingDir": "/tmp", "Volumes": {"/data": {}}, "StopSignal": "SIGUSR2"`,
	"checked":    `"Env": ["PATH=/bin"], "Healthcheck": {"Test": ["CMD-SHELL", "ls ${DIR:-/tmp}/ok"], "Interval": 1000000000, "Retries": 2}`,
}

// dockerSite is one machine with Steppe and, once it is started, Docker.
type dockerSite struct {
	*Site
	agent  *Agent
	env    []string
	daemon *exec.Cmd
	ports  int // how many ranges of ports are given to cases
}

func newDockerSite(t *testing.T) *dockerSite {
	s := &dockerSite{Site: newSite(t, Namespaces, Both)}
	s.agent = s.Agent("n1", bothRoles)
	s.env = append(os.Environ(),
		"PATH="+filepath.Dir(s.agent.bin)+":"+tier.Cache(t, "docker", "bin")+":"+os.Getenv("PATH"), "HOME="+s.dir,
		"STEPPE_ADDR="+s.agent.URL(), "DOCKER_HOST="+s.socket(),
		"MACHINE="+s.agent.Addr, "MACHINE6="+strings.Replace(s.agent.Addr, subnet, subnet6, 1), "NEIGHBOUR="+s.machine(1))
	layer := must(exec.Command("testdata/docker/layer.sh", t.TempDir()).Output())
	for name, settings := range dockerImages {
		must(0, writeArchive(filepath.Join(s.dir, name+".tar"), "localhost/"+name+":latest", layer, `"Cmd": ["serve"], `+settings))
	}
	s.agent.Start()
	s.Await("the node is ready", Patience, func() error { return s.agent.Nodes(1) })
	s.awaitScript(`for image in *.tar; do steppe image load $image; done`)
	s.agent.succeeds("network", "enable", "-range", networkRange)
	return s
}

func (s *dockerSite) socket() string {
	return "unix://" + filepath.Join(s.dir, s.agent.Name, "docker.sock")
}

// cgroup is the parent of Docker's control groups.
func (s *dockerSite) cgroup() string { return "docker-" + s.space(s.agent.Name) }

func (s *dockerSite) shell(script string, args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{"--net=/run/netns/" + s.space("hub"), "bash", "-ec", script}, args...)...)
	cmd.Dir, cmd.Env = s.dir, slices.Clone(s.env)
	return cmd
}

func (s *dockerSite) awaitScript(script string) {
	s.t.Helper()
	s.Await(script, Patience, func() error {
		out, err := s.shell(script).CombinedOutput()
		return errorIf(err != nil, string(out))
	})
}

// startDocker starts it while Steppe has a container, because Docker closes the machine only if it finds forwarding off.
func (s *dockerSite) startDocker() {
	tier.Run(s.t, "internal/test/faults/testdata/docker/install.sh", tier.Cache(s.t, "docker"))
	s.agent.succeeds("run", "localhost/box")
	s.t.Cleanup(s.killDocker)
	s.bootDocker()
	s.awaitScript(`for image in *.tar; do docker load -i $image; done; docker swarm init --advertise-addr $MACHINE`)
}

// dockerDaemon keeps Docker's files out of this machine's directories. The shell stays as process 1, whose end is that of all containers.
const dockerDaemon = `mkdir -p etc etc.work
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$PWD/etc,workdir=$PWD/etc.work" /etc
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /opt
mount -t tmpfs tmpfs /var/lib
mount --make-rshared /
dockerd --host "$DOCKER_HOST" --data-root "$PWD/docker" --cgroup-parent "/$0" --exec-opt native.cgroupdriver=cgroupfs >>docker.log 2>&1
exit`

func (s *dockerSite) bootDocker() {
	s.daemon = exec.Command("nsenter", "--net=/run/netns/"+s.space(s.agent.Name),
		"unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", dockerDaemon, s.cgroup())
	s.daemon.Dir, s.daemon.Env, s.daemon.Stderr = filepath.Join(s.dir, s.agent.Name), s.env, s.t.Output()
	s.daemon.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(0, s.daemon.Start())
	s.awaitScript(`docker ps || ! tail */docker.log`)
}

func (s *dockerSite) killDocker() {
	_, _ = s.daemon.Process.Kill(), s.daemon.Wait() // it may have failed to start
	s.awaitScript(fmt.Sprintf(`for group in /sys/fs/cgroup/{,*/}%s; do [ ! -e $group ] || find $group -type d -delete; done`, s.cgroup()))
}

func (s *dockerSite) reboot() {
	s.killDocker()
	s.agent.PowerOff()
	s.agent.Start()
	s.bootDocker()
}
