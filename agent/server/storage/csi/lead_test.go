package csi

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

func wantText(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %q, want %q", fmt.Sprint(got), want)
	}
}

func TestWriterMovesOnceItsNodeHasLetGo(t *testing.T) {
	play(t, func(s *stage) {
		s.create(volume(model.AccessWriter))
		s.run("db", "a", nil)
		s.pass(time.Second)
		s.want("at first", "a")
		s.locked(func() { s.broken[msg.ClientCSIRelease.Name] = true })
		s.run("db", "b", nil)
		wantText(t, s.pass(time.Hour), "still attached to node a: ClientCSI.Release fails")
		s.want("while the node cannot unmount")
		s.locked(func() { clear(s.broken) })
		s.pass(time.Minute)
		s.want("afterwards", "b")
	})
}

func TestWriterOnANodeThatIsDown(t *testing.T) {
	begin := func(s *stage, change func(*model.TaskGroup, *model.VolumeRequest)) (node string) {
		s.create(volume(model.AccessWriter))
		s.run("db", "", change)
		s.pass(time.Second)
		node = s.users()[0]
		s.powerOff(node)
		return node
	}
	moved := func(s *stage, from string) {
		s.t.Helper()
		why := s.pass(5 * time.Minute)
		if now := s.users(); len(now) != 1 || now[0] == from {
			s.t.Fatalf("mounted on %v after node %s was lost: %s", now, from, why)
		}
	}
	t.Run("fence", func(t *testing.T) {
		play(t, func(s *stage) {
			node := begin(s, fenced)
			s.stop("db") // another job must wait for the fence too
			s.run("other", "", nil)
			s.pass(30 * time.Second)
			s.want("before the fence has passed")
			moved(s, node)
		})
	})
	t.Run("detach", func(t *testing.T) {
		play(t, func(s *stage) {
			node := begin(s, nil)
			wantText(t, s.pass(48*time.Hour), "run: steppe volume detach 'data' "+node)
			s.Must(&fsm.DeregisterNodes{NodeIDs: []string{node}})
			wantText(t, s.pass(time.Hour), "the node is forgotten, but its tasks may still use the volume")
			s.want("without a fence, even after a purge")
			if _, err := s.h.detach(s.t.Context(), &msg.CSIVolumeIDRequest{ID: "data", NodeID: node}); err != nil {
				t.Fatal(err)
			}
			moved(s, node)
			_, err := s.h.detach(s.t.Context(), &msg.CSIVolumeIDRequest{ID: "data", NodeID: s.users()[0]})
			wantText(t, err, "uses volume")
		})
	})
	t.Run("purge with a fence", func(t *testing.T) {
		play(t, func(s *stage) {
			node := begin(s, fenced)
			s.Must(&fsm.DeregisterNodes{NodeIDs: []string{node}})
			s.pass(20 * time.Second)
			s.want("right after the purge")
			moved(s, node)
		})
	})
	t.Run("the node reported the end", func(t *testing.T) {
		play(t, func(s *stage) {
			s.create(volume(model.AccessWriter))
			s.run("db", "a", nil)
			s.pass(time.Second)
			s.locked(func() { s.broken[msg.ClientCSIRelease.Name] = true })
			s.run("db", "b", nil)
			s.pass(time.Second)
			s.powerOff("a")
			moved(s, "a")
		})
	})
}

func TestAccessModes(t *testing.T) {
	type use struct {
		node, mode string
		readOnly   bool
	}
	for name, c := range map[string]struct {
		first, second use
		refusal       string
	}{
		"two writers":          {use{"a", model.AccessWriter, false}, use{"a", model.AccessWriter, false}, "is taken by allocation first"},
		"a reader beside it":   {use{"a", model.AccessWriter, false}, use{"a", model.AccessReader, false}, ""},
		"a reader elsewhere":   {use{"a", model.AccessWriter, false}, use{"b", model.AccessWriter, true}, "is taken by allocation first"},
		"writers on one node":  {use{"a", model.AccessMultiWriter, false}, use{"a", model.AccessMultiWriter, false}, ""},
		"writers on two nodes": {use{"a", model.AccessMultiWriter, false}, use{"b", model.AccessMultiWriter, false}, "is taken by allocation first"},
		"reader, then writer":  {use{"a", model.AccessMultiNodeReader, false}, use{"b", model.AccessMultiNodeSingleWriter, false}, ""},
		"a second writer": {use{"a", model.AccessMultiNodeSingleWriter, false},
			use{"b", model.AccessMultiNodeSingleWriter, false}, "is taken by allocation first"},
		"shared":       {use{"a", model.AccessMultiNodeMultiWriter, false}, use{"b", model.AccessMultiNodeMultiWriter, false}, ""},
		"another mode": {use{"a", model.AccessWriter, false}, use{"a", model.AccessMultiNodeMultiWriter, false}, "as single-node-writer"},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(s *stage) {
				s.create(volume(model.CSIAccessModes...))
				why := ""
				for i, u := range []use{c.first, c.second} {
					s.run([]string{"first", "second"}[i], u.node, func(_ *model.TaskGroup, r *model.VolumeRequest) {
						r.AccessMode = u.mode
						r.ReadOnly = u.readOnly
					})
					why = s.pass(time.Second)
				}
				if c.refusal == "" {
					s.want("both", c.first.node, c.second.node)
					return
				}
				wantText(t, why, c.refusal)
				s.stop("first")
				s.pass(time.Minute)
				s.want("after the first has ended", c.second.node)
			})
		})
	}
}

func TestSingleWriterLeavesReadersBehind(t *testing.T) {
	play(t, func(s *stage) {
		s.create(volume(model.AccessMultiNodeSingleWriter))
		s.run("reader", "a", func(_ *model.TaskGroup, r *model.VolumeRequest) { r.ReadOnly = true })
		s.pass(time.Second)
		s.run("writer", "a", nil)
		s.pass(time.Second)
		s.want("at first", "a", "a")
		s.run("writer", "b", nil)
		s.pass(time.Minute)
		s.want("after the move", "a", "b")
	})
}

func TestUnplacedInstancesSayWhy(t *testing.T) {
	for want, scene := range map[string]func(*stage){
		"does not exist": func(*stage) {},
		"is in another topology": func(s *stage) {
			v := volume(model.AccessWriter)
			v.RequestedTopologies = &model.CSITopologyRequest{Required: []*model.CSITopology{{Segments: map[string]string{"zone": "b"}}}}
			s.create(v)
		},
		"or ask for one of: multi-node-multi-writer": func(s *stage) { s.create(volume(model.AccessMultiNodeMultiWriter)) },
		"needs plugin disks": func(s *stage) {
			s.create(volume(model.AccessWriter))
			s.register("a", func(n *model.Node) { n.CSINodePlugins = nil })
		},
		"to become healthy": func(s *stage) {
			s.create(volume(model.AccessWriter))
			s.register("a", func(n *model.Node) { n.CSINodePlugins[plugin].Healthy = false })
		},
		"run plugin disks on the nodes": func(s *stage) {
			s.create(volume(model.AccessWriter))
			for _, name := range nodeNames {
				s.register(name, func(n *model.Node) { n.CSINodePlugins = nil })
			}
		},
		"mounts at most 1 volumes": func(s *stage) {
			s.create(volume(model.AccessWriter))
			other := volume(model.AccessWriter)
			other.ID = "other"
			s.create(other)
			s.register("a", func(n *model.Node) { n.CSINodePlugins[plugin].NodeInfo.MaxVolumes = 1 })
			s.run("other", "a", func(_ *model.TaskGroup, r *model.VolumeRequest) { r.Source = "other" })
			s.pass(time.Second)
		},
	} {
		play(t, func(s *stage) {
			scene(s)
			s.run("db", "a", func(_ *model.TaskGroup, r *model.VolumeRequest) { r.AccessMode = model.AccessWriter })
			wantText(t, s.pass(time.Second), want)
		})
	}
}

func TestVolumeIsMadeOnFirstUseAndGrows(t *testing.T) {
	play(t, func(s *stage) {
		sized := func(mb int) func(*model.TaskGroup, *model.VolumeRequest) {
			return func(_ *model.TaskGroup, r *model.VolumeRequest) {
				r.Create = true
				r.PluginID = plugin
				r.SizeMB = mb
			}
		}
		s.locked(func() { s.broken[msg.ClientCSICreate.Name] = true })
		s.run("db", "b", sized(10))
		wantText(t, s.pass(time.Minute), "has not made the volume yet: ClientCSI.Create fails")
		s.locked(func() { clear(s.broken) })
		s.pass(time.Minute)
		s.want("once it is made", "b")
		s.locked(func() { s.broken[msg.ClientCSIExpand.Name] = true })
		s.run("db", "b", sized(2_000_000)) // a typing error, which the plugin refuses
		s.pass(time.Second)
		s.run("db", "b", sized(10))
		s.pass(time.Minute)
		if v := s.Store.Snapshot().CSIVolume(model.DefaultNamespace, "data"); v.Problem != "" || v.RequestedCapacityMin != 10<<20 {
			t.Errorf("the refused size stays: %+v", v)
		}
		s.locked(func() { clear(s.broken) })
		s.run("db", "b", sized(20))
		s.pass(time.Second)
		if allocs := slices.Collect(s.Store.Snapshot().AllocsByJob(model.DefaultNamespace, "db")); len(allocs) != 1 {
			t.Errorf("the job has had %d instances", len(allocs))
		}
		v := s.Store.Snapshot().CSIVolume(model.DefaultNamespace, "data")
		if v.Capacity != 20<<20 || v.Topologies[0].Segments["zone"] != "b" || v.Name == "data" || !slices.Equal(s.grown, []string{"b"}) {
			t.Errorf("the volume is %+v, and grew on %v", v, s.grown)
		}
	})
}

// Whatever fails, and whenever the leader changes, there is one writer, and in the end no attachment.
func TestNothingStaysAttached(t *testing.T) {
	tier.CI(t)
	methods := []string{msg.ClientCSIAttach.Name, msg.ClientCSIDetach.Name, msg.ClientCSIRelease.Name}
	mounted := 0
	for seed := range uint64(40) {
		play(t, func(s *stage) {
			dice := rand.New(rand.NewPCG(seed, 0))
			pick := func(of ...string) string { return of[dice.IntN(len(of))] }
			s.create(volume(pick(model.AccessWriter, model.AccessMultiNodeSingleWriter)))
			s.run("x", "", nil)
			s.run("y", "", nil)
			for range 25 {
				switch node := pick(nodeNames...); dice.IntN(9) {
				case 0, 1:
					s.run(pick("x", "y"), node, func(_ *model.TaskGroup, r *model.VolumeRequest) { r.ReadOnly = dice.IntN(3) == 0 })
				case 2:
					s.stop(pick("x", "y"))
				case 3: // cut off, with its tasks running
					s.locked(func() { s.off[node] = true })
					s.markDown(node)
				case 4, 5:
					s.powerOn(node)
				case 6:
					s.locked(func() { s.broken[pick(methods...)] = true })
				case 7:
					s.locked(func() { clear(s.broken) })
				case 8:
					s.resign()
					s.elect()
				}
				s.pass(time.Duration(dice.IntN(60)) * time.Second)
				mounted += len(s.users())
			}
			s.locked(func() { clear(s.broken) })
			for _, node := range nodeNames {
				s.powerOn(node)
			}
			s.stop("x")
			s.stop("y")
			s.pass(5 * time.Minute)
			if left := s.Store.Snapshot().Count(state.TableAttachments); left > 0 || len(s.attached) > 0 {
				t.Errorf("seed %d: %d attachments are recorded, and the storage has %v", seed, left, s.attached)
			}
		})
	}
	if mounted < 200 {
		t.Errorf("the volume was mounted after only %d steps", mounted)
	}
}

func TestCopyIsMadeOnlyFromAVolumeOfTheNamespace(t *testing.T) {
	play(t, func(s *stage) {
		s.run("db", "b", func(_ *model.TaskGroup, r *model.VolumeRequest) {
			r.Create, r.PluginID, r.CloneID = true, plugin, "other"
		})
		wantText(t, s.pass(time.Minute), `it is to be a copy of volume "other"`)
		source := volume(model.AccessWriter)
		source.ID, source.Name = "other", "other"
		s.create(source)
		s.pass(5 * time.Minute)
		s.want("once its source exists", "b")
		snap := s.Store.Snapshot()
		if got, want := snap.CSIVolume(model.DefaultNamespace, "data").CloneID, snap.CSIVolume(model.DefaultNamespace, "other").ExternalID; got != want {
			t.Errorf("got a copy of %q, want %q", got, want)
		}
	})
}
