package faults

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

func TestStandbyCluster(t *testing.T) {
	tier.CI(t)
	program, old, next := twoSites(t)
	job := old.Script("on-m1", model.JobTypeService, "raw_exec", 1, database+Forever)
	job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: "host", Source: "rows", Create: true}}
	job.TaskGroups[0].Tasks[0].VolumeMounts = []*model.VolumeMount{{Volume: "data", Destination: "/data"}}
	old.server.Register(job)
	old.has("m1", "row\n")
	old.server.succeeds("volume", "create", "scratch")
	token := strings.Fields(old.server.succeeds("acl", "token", "create", "-type", "management", "-t", "{{.SecretID}} {{.AccessorID}}"))
	keyFile := filepath.Join(old.dir, "backup.key")
	must(0, os.WriteFile(keyFile, []byte(printedKey(old.server.succeeds("backup", "init", bucket))), 0o600))
	old.server.succeeds("backup", "run")

	_, err := next.setUp(next.all[0], "init", "-restore", bucket, "-key-file", keyFile, "-follow", "-at", "1h")
	failsWith(t, "a standby of the past", err, "leave out -at")
	next.init(next.all[0], "-restore", bucket, "-key-file", keyFile, "-follow")
	next.joinOthers()
	next.holdsOnDisk("data", "data", "data/rows", "epoch", "epoch")
	next.says(next.server, true, "on-m1", "job", "status", "-token", token[0])

	t.Log("after a restart the standby takes new data, a new key, an image, and the deletion of a token and a volume")
	for _, a := range next.all[1:] {
		next.Await(a.Name+" votes", 2*Patience, func() error { return inQuorum(a, next.server) })
	}
	next.kill(next.server)
	must(0, WriteImage(program+".tar", "localhost/shop:1", program))
	awaitOutput(old.Site, old.server, "localhost/shop:1", "image", "load", program+".tar")
	for _, args := range [][]string{
		{"exec", "on-m1", "sh", "-c", "echo second >data/more"}, {"rotate", "variables"}, {"var", "put", "shop/db", "password=hunter2"},
		{"acl", "token", "delete", token[1]}, {"volume", "delete", "-forever", "-yes", "scratch"}, {"backup", "run"},
	} {
		old.server.succeeds(args...)
	}
	next.server.Start()
	next.holdsOnDisk("data", "data/more", "data/rows", "epoch")
	next.says(next.server, true, "hunter2", "var", "get", "-item", "password", "shop/db")
	next.says(next.server, false, "", "job", "status", "-token", token[0])
	next.awaitHolders(images.Copies)
	awaitOutput(next.Site, next.server, "Data of", "backup", "status")

	t.Log("the release takes the last backup, and the original learns of it when it returns")
	old.server.succeeds("exec", "on-m1", "sh", "-c", "echo last >>data/rows")
	old.server.succeeds("backup", "run")
	old.kill(old.server)
	next.says(next.server, false, "may still run", "backup", "resume")
	next.says(next.server, true, "All volumes are back", "backup", "resume", "-yes")
	next.has("m1", "row\nlast\nrow\n")
	serveShop(next, next.all[2], "localhost/shop:1", "18433")
	next.says(next.server, true, "state and 1 volume", "backup", "run")
	old.server.Start()
	awaitOutput(old.Site, old.server, "another cluster", "backup", "status")
	next.server.succeeds("job", "stop", "shop")
}

// holdsOnDisk waits until the homes of the first machine's volumes have these entries, and no draft or data that was set aside.
func (m *machines) holdsOnDisk(want ...string) {
	m.t.Helper()
	m.Await("the standby has the volumes", 2*Patience, func() error {
		homes := filepath.Join(m.all[0].DataDir, "host_volumes", "*")
		var got []string
		for _, pattern := range []string{"data", "data/more", "data/rows", "draft", "epoch", "set-aside/*"} {
			for range must(filepath.Glob(filepath.Join(homes, pattern))) {
				got = append(got, pattern)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			status, _ := m.server.CLI("backup", "status")
			return fmt.Errorf("got %v, want %v:\n%s", got, want, status)
		}
		return nil
	})
}

const standbyJob = `job "app" {
  group "g" {
    network {
      port "http" {}
    }
    volume "data" {
      type   = "host"
      source = "data"
      create = true
    }
    service {
      name = "app"
      port = "http"
      route { host = "app.example.com" }
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = %q
        args    = ["page", "${NOMAD_PORT_http}"]
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
    }
  }
}`

// TestStandbyTakesOver measures the worst case: the region is lost right after a backup, so the release must fetch all data.
func TestStandbyTakesOver(t *testing.T) {
	tier.Rotating(t, tier.Root, "bind9")
	const megabytes = 1024
	const host = "app.example.com"
	program, d := guestProgram(t), newDoor(t, 1, 2, "")
	old, original, address := d.agents[0], d.agents[:2], filepath.Join(d.dir, "backups")
	serves := func(a *Agent) {
		d.resolves(host, dns.TypeA, a.Addr)
		d.Await("the app serves", 2*Patience, func() error {
			return d.get(a.Addr+":443", "https://"+host, &tls.Config{InsecureSkipVerify: true})
		})
	}
	backUp := func(script string) (sum string) {
		sum = old.succeeds("exec", "app", "sh", "-c", script+"; cksum data/file")
		old.succeeds("backup", "run")
		return sum
	}
	old.succeeds("dns", "connect", "rfc2136", "-zone", "example.com", "-server", "ns.example.com", "-secret-file", filepath.Join(d.dir, "key"))
	old.succeeds("job", "run", d.file("app.hcl", fmt.Sprintf(standbyJob, program)))
	serves(d.nodes[0])
	key := d.file("backup.key", printedKey(old.succeeds("backup", "init", address)))
	backUp(fmt.Sprintf("head -c %dM /dev/urandom >data/file", megabytes))

	standby := d.Agent("s1", "")
	standby.conf = filepath.Join(d.dir, standby.Name, "conf")
	standby.Env = []string{"XDG_CONFIG_HOME=" + filepath.Join(d.dir, "other user")}
	out := standby.succeeds("init", "-restore", address, "-follow", "-key-file", key, "-name", standby.Name, "-advertise", standby.Addr,
		"-config-dir", standby.conf, "-data-dir", standby.DataDir, "-with", d.file("standby.hcl", "client {\n"+options+"}"))
	token := regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1]
	standby.UseToken(token)
	standby.Env = append(standby.Env, "STEPPE_TOKEN="+token, "STEPPE_CACERT="+filepath.Join(standby.DataDir, "cluster-ca.pem"))
	standby.succeeds("volume", "restore", "-yes", "-node", standby.Name, "data")
	want := backUp("echo last >>data/file")
	serves(d.nodes[0])

	for _, a := range original {
		d.Cut(a)
		a.PowerOff()
	}
	began := time.Now()
	t.Log(standby.succeeds("backup", "status"), standby.succeeds("backup", "resume", "-yes"))
	serves(standby)
	took := time.Since(began)
	t.Logf("the app serves %d MiB from the standby after %v", megabytes, took.Round(100*time.Millisecond))
	if got := standby.succeeds("exec", "app", "cksum", "data/file"); got != want || took > time.Minute {
		t.Errorf("got %q after %v, want %q within a minute", got, took, want)
	}

	t.Log("the original returns, and leaves the backups and the records alone")
	for _, a := range original {
		d.Heal(a)
		a.Start()
	}
	awaitOutput(d.Site, old, "another cluster", "backup", "status")
	d.Await("the original has seen the zone", Patience, func() error {
		if out, _ := old.CLI("dns", "status"); !strings.Contains(out, "another cluster keeps it") {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	serves(standby)
}
