package csi

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestRefusedWrites(t *testing.T) {
	for want, change := range map[string]func(*msg.CSIVolumeRequest){
		"belongs to plugin disks":  func(r *msg.CSIVolumeRequest) { r.Volume.PluginID = "other" },
		`stands for "ext-data"`:    func(r *msg.CSIVolumeRequest) { r.Volume.ExternalID = "other" },
		"parameters cannot change": func(r *msg.CSIVolumeRequest) { r.Volume.Parameters = map[string]string{"a": "b"} },
		"cannot shrink": func(r *msg.CSIVolumeRequest) {
			r.Volume.RequestedCapacityMin = 1
			r.Volume.RequestedCapacityMax = 2
		},
		"keep that capability":             func(r *msg.CSIVolumeRequest) { r.Volume.RequestedCapabilities[0].AccessMode = model.AccessReader },
		"needs a capability block":         func(r *msg.CSIVolumeRequest) { r.Volume.RequestedCapabilities = nil },
		"an id has":                        func(r *msg.CSIVolumeRequest) { r.Volume.ID = "../x" },
		"nonexistent namespace":            func(r *msg.CSIVolumeRequest) { r.Namespace = "none" },
		"is not an NFS share":              func(r *msg.CSIVolumeRequest) { r.Volume.PluginID = model.NFSPlugin },
		"already in another namespace":     func(r *msg.CSIVolumeRequest) { r.Namespace = "team" },
		"registered already as volume dat": func(r *msg.CSIVolumeRequest) { r.Volume.ID = "twin" },
		`no node has plugin "typo"`: func(r *msg.CSIVolumeRequest) {
			r.Volume.ID = "new"
			r.Volume.PluginID = "typo"
		},
	} {
		play(t, func(s *stage) {
			s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team"}})
			s.create(volume(model.AccessWriter))
			s.run("db", "a", nil)
			s.pass(time.Second)
			r := &msg.CSIVolumeRequest{Volume: volume(model.AccessWriter)}
			r.Volume.ExternalID = "ext-data"
			change(r)
			_, err := s.h.register(s.t.Context(), r)
			wantText(t, err, want)
		})
	}
}

func TestSecretsReachOnlyThePluginAndItsNode(t *testing.T) {
	play(t, func(s *stage) {
		v := volume(model.AccessWriter)
		v.Secrets = map[string]string{"key": "hunter2"}
		v.MountOptions = &model.CSIMountOptions{MountFlags: []string{"password=hunter2"}}
		s.create(v)
		s.run("db", "a", nil)
		s.pass(time.Second)
		snap := s.Store.Snapshot()
		status := Status(snap, snap.CSIVolume(model.DefaultNamespace, "data"), Plugins(snap, false)[plugin], true)
		if text, _ := json.Marshal(status); strings.Contains(string(text), "hunter2") || s.created.Secrets["key"] != "hunter2" || status.CurrentWriters != 1 {
			t.Errorf("users see %s, and the plugin got %v", text, s.created.Secrets)
		}
		s.create(status.CSIVolume) // a client writes back what it has read
		grant := func(node string) (*msg.CSIGrantResponse, error) {
			return s.h.grant(s.t.Context(),
				&msg.CSIGrantRequest{NodeProof: msg.NodeProof{NodeID: node, SecretID: node}, AllocID: status.Allocations[0].ID, Request: "v"})
		}
		if out, err := grant("a"); err != nil || out.Volume.Secrets["key"] != "hunter2" || out.Volume.MountOptions.MountFlags[0] != "password=hunter2" {
			t.Errorf("its node gets %+v, %v", out, err)
		}
		_, err := grant("b")
		wantText(t, err, "Permission denied")
	})
}

func TestDelete(t *testing.T) {
	play(t, func(s *stage) {
		r := &msg.CSIVolumeIDRequest{ID: "data"}
		s.create(volume(model.AccessWriter))
		s.run("db", "a", nil)
		s.pass(time.Second)
		_, err := s.h.delete(s.t.Context(), r)
		wantText(t, err, "stop job db first")
		s.locked(func() { s.broken[msg.ClientCSIDetach.Name] = true })
		s.stop("db")
		s.pass(time.Second)
		_, err = s.h.delete(s.t.Context(), r)
		wantText(t, err, "still attached to node a")

		s.locked(func() { s.broken = map[string]bool{msg.ClientCSIDelete.Name: true} })
		s.pass(time.Minute)
		_, err = s.h.delete(s.t.Context(), r)
		wantText(t, err, "delete it again")
		s.run("db", "a", nil)
		wantText(t, s.pass(time.Second), "is being deleted")
		s.locked(func() { clear(s.broken) })
		if _, err := s.h.delete(s.t.Context(), r); err != nil || s.Store.Snapshot().Count(state.TableCSIVolumes) > 0 {
			t.Errorf("the volume stays: %v", err)
		}
	})
}
