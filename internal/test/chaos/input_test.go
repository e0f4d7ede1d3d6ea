package chaos

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// says waits until an agent's log has a word.
func (c *Cluster) says(a *faults.Agent, word string) {
	c.T.Helper()
	c.Site.Await(a.Name+" says "+word, faults.Patience, func() error {
		if !strings.Contains(a.Log(256<<10), word) {
			return errors.New("not yet")
		}
		return nil
	})
}

// writes checks that the cluster takes a write.
func (c *Cluster) writes(value int) {
	c.T.Helper()
	c.Site.Await("a write is taken", faults.Patience, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		_, err := c.Servers[0].API.Jobs().Register(ctx, c.register("r", value), nil)
		return err
	})
}

// TestSnapshotsThatAreNone: an archive that is cut, damaged or something else is
// refused by a running cluster, and nothing changes.
func TestSnapshotsThatAreNone(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	c.writes(1)
	ctx, cancel := context.WithTimeout(context.Background(), 4*faults.Patience)
	defer cancel()
	r, err := c.Servers[0].API.Cluster().SaveSnapshot(ctx, false)
	if err != nil {
		t.Fatal(err)
	}
	archive, err := io.ReadAll(r)
	r.Close()
	if err != nil {
		t.Fatal(err)
	}
	c.writes(2)
	flipped := flip(t, archive)
	for name, bad := range map[string][]byte{
		"empty": {}, "cut": archive[:len(archive)/2], "short of a byte": archive[:len(archive)-1], "flipped": flipped,
		"two of them": append(bytes.Clone(archive), archive...),
		"foreign":     []byte("PK\x03\x04 something else altogether"), "half of it twice": append(bytes.Clone(archive[:len(archive)/2]), archive...),
	} {
		if err := c.Servers[1].API.Cluster().RestoreSnapshot(ctx, bytes.NewReader(bad)); err == nil {
			t.Errorf("an archive that is %s was restored", name)
		} else {
			t.Logf("%s: %v", name, err)
		}
	}
	if err := c.Servers[1].API.Cluster().VerifySnapshot(ctx, bytes.NewReader(flipped)); err == nil {
		t.Error("a flipped bit is no fault")
	}
	if err := c.Servers[1].API.Cluster().VerifySnapshot(ctx, bytes.NewReader(archive)); err != nil {
		t.Errorf("the whole archive: %v", err)
	}
	job, _, err := c.Servers[2].API.Jobs().Get(ctx, "r", nil)
	if err != nil || job.Meta["value"] != "2" {
		t.Fatalf("after refused archives the register is %v, %v", job, err)
	}
	if err := c.Servers[1].API.Cluster().RestoreSnapshot(ctx, bytes.NewReader(archive)); err != nil {
		t.Fatalf("the whole archive: %v", err)
	}
	if job, _, err = c.Servers[2].API.Jobs().Get(ctx, "r", nil); err != nil || job.Meta["value"] != "1" {
		t.Errorf("after the restore the register is %v, %v", job, err)
	}
	c.writes(3)
	c.SameState()
}

// flip returns the archive with a bit in its middle flipped. Not every bit of a
// compressed file means something: where a run repeats a byte, another distance
// to copy from gives the same bytes. The first bit that does is taken.
func flip(t *testing.T, archive []byte) []byte {
	whole, err := unpacked(archive)
	if err != nil {
		t.Fatal(err)
	}
	for n := len(archive) / 2 * 8; n < len(archive)*8; n++ {
		flipped := bytes.Clone(archive)
		flipped[n/8] ^= 1 << (n % 8)
		if got, err := unpacked(flipped); err != nil || !bytes.Equal(got, whole) {
			return flipped
		}
	}
	t.Fatal("no bit in the archive's second half means anything")
	return nil
}

func unpacked(archive []byte) ([]byte, error) {
	zr, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(zr)
}

// TestStrangeServers: servers that do not belong to a cluster, or no longer, or
// are of the same id as one that does, do it no harm and are told.
func TestStrangeServers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	c.writes(1)
	first := c.Servers[0]

	// Another region's key.
	stranger := c.Site.Agent("stranger", "encrypt = \"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\"\nserver {\n enabled = true\n retry_join = [\""+
		first.Addr+"\"]\n retry_interval = \"1s\"\n}\n")
	stranger.Start()
	c.says(stranger, "key")

	// A copy of a data directory: the same id at another address.
	victim := c.Servers[2]
	victim.Signal(syscall.SIGTERM)
	twin := c.Site.Agent("twin", "server {\n enabled = true\n bootstrap_expect = 3\n retry_join = [\""+first.Addr+"\"]\n retry_interval = \"1s\"\n}\n")
	if err := os.CopyFS(twin.DataDir, os.DirFS(victim.DataDir)); err != nil {
		t.Fatal(err)
	}
	victim.Start()
	c.Site.Await("the cluster is whole", 2*faults.Patience, func() error { return c.healthy(3) })
	twin.Start()
	c.says(first, "two agents use the same id")
	c.writes(2)
	// Whoever leads then, it is not the twin. Only while the victim is up: when it has
	// failed, its id at another address is a server that has moved.
	for range 2 {
		c.Site.Await("another than the victim leads", faults.Patience, func() error { return c.handFrom(victim) })
		if l := c.leader(); l != nil && l != victim {
			l.Signal(syscall.SIGKILL)
			c.Site.Await("another server leads", faults.Patience, func() error {
				if now := c.leader(); now == nil || now == l {
					return errors.New("not yet")
				}
				return nil
			})
			if now := c.leader(); now == twin {
				t.Error("the twin leads")
			}
			l.Start()
		}
		c.Site.Await("the cluster is whole", 2*faults.Patience, func() error { return c.healthy(3) })
	}
	c.SameState()
	stranger.Signal(syscall.SIGKILL)
	if twin.Up() {
		twin.Signal(syscall.SIGKILL)
	}
	c.writes(3)
	c.Site.Await("the cluster is whole", 2*faults.Patience, func() error { return c.healthy(3) })
	c.SameState()
}

// handFrom has a server not lead.
func (c *Cluster) handFrom(a *faults.Agent) error {
	l := c.leader()
	if l == nil {
		return errors.New("none leads")
	}
	if l != a {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	return errors.Join(errors.New("it leads"), a.API.Cluster().TransferLeadership(ctx, "", ""))
}

// TestDisagreement: servers that expect different numbers found no cluster and
// say so; when they agree, they do.
func TestDisagreement(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := &Cluster{T: t, Site: faults.NewSite(t, faults.Namespaces)}
	for range 3 {
		c.addServer(3)
	}
	odd := c.Servers[2]
	conf := func(expect string) string {
		return "server {\n enabled = true\n bootstrap_expect = " + expect + "\n retry_join = [\"" + c.Servers[0].Addr + "\"]\n retry_interval = \"1s\"\n}\n"
	}
	odd.Configure(conf("2"))
	for _, a := range c.Servers {
		a.Start()
	}
	for _, a := range c.Servers {
		c.says(a, "disagree on bootstrap_expect")
	}
	if l := c.leader(); l != nil {
		t.Errorf("%s leads although the servers disagree", l.Name)
	}
	odd.Signal(syscall.SIGTERM)
	odd.Configure(conf("3"))
	odd.Start()
	c.writes(1)
	c.SameState()
}

// TestRemovedServerReturns: a server that was removed while it was away, and comes
// back with its old log, changes nothing of what was written meanwhile.
func TestRemovedServerReturns(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	c.writes(1)
	gone := c.Servers[2]
	id, err := c.serverID(gone)
	if err != nil {
		t.Fatal(err)
	}
	gone.Signal(syscall.SIGKILL)
	c.Site.Await("it is removed", faults.Patience, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		return c.Servers[0].API.Cluster().RemovePeer(ctx, id, "")
	})
	c.writes(2)
	gone.Start()
	c.writes(3)
	c.Site.Await("it follows again", 2*faults.Patience, func() error { return c.healthy(3) })
	c.SameState()
}

// TestTwoClusters: a server that could found a cluster alone joins the one that it is told
// of, and one that has founded its own is kept apart. Neither loses what it knows.
func TestTwoClusters(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	c.writes(1)
	first := c.Servers[0]
	alone := "server {\n enabled = true\n bootstrap_expect = 1\n"
	fourth := c.Site.Agent("fourth", alone+" retry_join = [\""+first.Addr+"\"]\n}\n")
	fourth.Start()
	c.Site.Await("it is taken in", 2*faults.Patience, func() error { return c.healthy(4) })
	c.keeps("1")
	lone := c.Site.Agent("lone", alone+"}\n")
	lone.Start()
	own := &Cluster{T: t, Site: c.Site, Servers: []*faults.Agent{lone}}
	own.writes(7)
	ctx, cancel := context.WithTimeout(context.Background(), 4*faults.Patience)
	defer cancel()
	for _, pair := range [][2]*faults.Agent{{lone, first}, {first, lone}} {
		if _, err := pair[0].API.Cluster().Join(ctx, pair[1].Addr); err == nil || !strings.Contains(err.Error(), "another cluster") {
			t.Errorf("%s joins %s: %v", pair[0].Name, pair[1].Name, err)
		}
	}
	c.writes(2)
	c.keeps("2")
	own.keeps("7")
	c.Servers = append(c.Servers, fourth)
	c.SameState()
}

// keeps checks the register.
func (c *Cluster) keeps(value string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	if job, _, err := c.Servers[0].API.Jobs().Get(ctx, "r", nil); err != nil || job.Meta["value"] != value {
		c.T.Errorf("the register is %v, %v, not %s", job, err, value)
	}
}

// TestEmptiedServer: a server that lost its disk does not vote for the one that it was. With
// two of three that know of a write away, nobody leads until one is back.
func TestEmptiedServer(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	c.writes(1)
	behind := c.Servers[1]
	emptied := c.Servers[2]
	whole := c.Servers[0]
	behind.Signal(syscall.SIGKILL)
	c.writes(2)
	whole.Signal(syscall.SIGKILL)
	emptied.Signal(syscall.SIGKILL)
	if err := os.RemoveAll(emptied.DataDir); err != nil {
		t.Fatal(err)
	}
	emptied.Start()
	behind.Start()
	for range 50 {
		if l := c.leader(); l != nil {
			t.Fatalf("%s leads", l.Name)
		}
		time.Sleep(100 * time.Millisecond)
	}
	whole.Start()
	c.Site.Await("somebody leads", faults.Patience, func() error {
		if c.leader() == nil {
			return errors.New("not yet")
		}
		return nil
	})
	c.keeps("2")
	c.writes(3)
	c.Site.Await("the emptied one is a server again", 2*faults.Patience, func() error { return c.healthy(3) })
	c.SameState()
}

// TestLeaveTwo: servers leave one after the other, until one is left, which goes on.
func TestLeaveTwo(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	ids := map[*faults.Agent]string{}
	for _, a := range c.Servers {
		id, err := c.serverID(a)
		if err != nil {
			t.Fatal(err)
		}
		ids[a] = id
	}
	for i, a := range []*faults.Agent{c.Servers[2], c.Servers[1]} {
		c.writes(i)
		if out, err := a.CLI("server", "leave", "-yes"); err != nil {
			t.Fatalf("leave: %v: %s", err, out)
		}
		c.Site.Await(a.Name+" has left", faults.Patience, func() error { return c.healthy(2 - i) })
		for _, s := range c.Servers {
			if _, after, _ := strings.Cut(s.Log(1<<20), "RemoveServer server-id="+ids[a]); strings.Contains(after, "AddNonvoter server-id="+ids[a]) {
				t.Errorf("%s took %s in again while it was leaving", s.Name, a.Name)
			}
		}
	}
	c.writes(7)
	c.keeps("7")
}

// TestLastVoterLeaves: two servers have left and are back, and do not vote yet, when the third
// leaves for good: one of them leads, with all that was written.
func TestLastVoterLeaves(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 3, 0)
	for _, a := range c.Servers[:2] {
		a.Leave()
	}
	for _, a := range c.Servers[:2] {
		a.Start()
	}
	c.Site.Await("all are members again", faults.Patience, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		defer cancel()
		list, err := c.Servers[2].API.Cluster().RaftConfiguration(ctx, nil)
		if err == nil && len(list) != 3 {
			err = errors.New("not yet")
		}
		return err
	})
	c.writes(7)
	c.Servers[2].Leave()
	c.keeps("7")
	c.writes(8)
	c.keeps("8")
}
