package container

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/oci"
)

// deployerArg is the argument of this program in a task with deployer = true, which deploys a commit of a git repository.
const deployerArg = "__git"

// envSourceArg is the first argument of this program in a task with env_source = true. The task's command follows.
const envSourceArg = "__source"

// authorities are where distributions keep the certificates that the machine trusts.
var authorities = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}

// planDeployer plans a container with this program and those certificates.
func (p *planner) planDeployer(d *Driver) error {
	for _, file := range authorities {
		if _, err := os.Stat(file); err == nil {
			p.own = append(p.own, oci.Bind(file, authorities[0], true))
			break
		}
	}
	return p.planOwn(d, deployerArg)
}

// planOwn plans an ordinary container that runs this program, and has no image. It takes no setting from the job but userns, so
// that no job gets to the program's file with more rights.
func (p *planner) planOwn(d *Driver, arg string) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	empty := filepath.Join(p.conf.dataDir, "empty")
	if err := os.MkdirAll(empty, 0o755); err != nil {
		return err
	}
	p.t = &taskConfig{userns: p.t.userns, nonRoot: true, noNewPrivs: true, capDrop: []string{oci.AllCaps}, hostname: strings.TrimLeft(arg, "_")}
	p.image = &image.Image{Layers: []string{empty}, Config: image.Config{Cmd: []string{"/steppe", arg}, User: "65534:65534"}}
	p.own = append(p.own, oci.Bind(program, "/steppe", true))
	return p.make(d)
}

// underEnvSource has this program run the task's command, and pass on its output. The mount is read-only, and only a task that
// could take over its machine anyway can change that.
func (p *planner) underEnvSource(command []string) ([]string, error) {
	program, err := os.Executable()
	p.own = append(p.own, oci.Bind(program, "/.steppe", true))
	return append([]string{"/.steppe", envSourceArg}, command...), err
}
