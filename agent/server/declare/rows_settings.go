package declare

import (
	"cmp"
	"context"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/reboot"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/routing"
)

var (
	readsSettings  = needs(msg.DNSStatus.Needs)
	writesSettings = needs(msg.SchedulerSet.Needs)
)

const settingsStay = "an empty block brings its defaults back"

var errChanged = conflict("somebody else has changed it meanwhile")

var scheduler = rules[kinds.Scheduler]{
	reads: readsSettings, writes: writesSettings, list: single, stays: settingsStay, isAlone: true,
	read: func(_ context.Context, s *stage, _ kinds.Key) (*kinds.Scheduler, error) {
		config, block := s.snapshot().SchedulerConfig(), &kinds.Scheduler{}
		for _, part := range []any{config, &config.PreemptionConfig, &config.MassLoss, cmp.Or(config.Rebalance, &model.RebalanceConfig{})} {
			kinds.Copy(block, part)
		}
		return block, nil
	},
	write: func(ctx context.Context, s *stage, _ kinds.Key, want, _ *kinds.Scheduler) error {
		config := kinds.Copy(new(*s.snapshot().SchedulerConfig()), want)
		kinds.Copy(&config.PreemptionConfig, want)
		kinds.Copy(&config.MassLoss, want)
		if config.Rebalance = described[model.RebalanceConfig](want); *config.Rebalance == (model.RebalanceConfig{}) {
			config.Rebalance = nil
		}
		return call(ctx, s, &msg.SchedulerSet, &msg.SchedulerConfigRequest{Config: *config, CAS: true})
	},
}

var ingress = rules[kinds.Ingress]{
	reads: readsSettings, writes: writesSettings, list: single, stays: settingsStay, isAlone: true,
	read: func(ctx context.Context, s *stage, _ kinds.Key) (block *kinds.Ingress, err error) {
		stored := s.snapshot().IngressSettings()
		block = described[kinds.Ingress](stored)
		if b := stored.Binding; b != nil && b.ID != "" {
			var key string
			if s.who.Management {
				key, err = s.Secrets.OpenText(ctx, routing.BindingLabel, b.Key)
			}
			block.BindingID, block.BindingKey = b.ID, kinds.Secret(key)
		}
		return block, err
	},
	complete: func(want, have *kinds.Ingress) {
		if want.BindingID == have.BindingID {
			want.BindingKey = cmp.Or(want.BindingKey, have.BindingKey)
		}
	},
	write: func(ctx context.Context, s *stage, _ kinds.Key, want, _ *kinds.Ingress) error {
		next := kinds.Copy(&routing.Settings{ModifyIndex: s.snapshot().IngressSettings().ModifyIndex}, want)
		// The API keeps what a request leaves out, and removes what it has as empty.
		next.FloatingAddress, next.Registry, next.Login = &want.FloatingAddress, &want.Registry, &want.Login
		next.Classes = new(append([]string{}, want.Classes...))
		next.Binding = &routing.Binding{ID: want.BindingID, Key: string(want.BindingKey)}
		out, err := msg.IngressSet.Call(ctx, s.Caller, &msg.IngressSettingsRequest{Settings: *next, CAS: true})
		if err == nil && !out.Updated {
			return errChanged
		}
		return err
	},
}

var zones = rules[kinds.Zone]{
	reads: writesSettings, writes: writesSettings, exports: management, name: model.CanonicalHost, remove: byName(&msg.DNSDisconnect), isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.Zones(), func(z *routing.Zone) (string, string, bool) { return "", z.Name, true })
	},
	read: func(ctx context.Context, s *stage, key kinds.Key) (*kinds.Zone, error) {
		z := s.snapshot().Zone(key.Name)
		block := described[kinds.Zone](z)
		if z == nil || z.Secret == "" {
			return block, nil
		}
		secret, err := s.Secrets.OpenText(ctx, z.SecretLabel(), z.Secret)
		block.Secret, block.Server = kinds.Secret(secret), strings.TrimSuffix(z.Server, ":53")
		if z.Algorithm == routing.DefaultAlgorithm {
			block.Algorithm = ""
		}
		return block, err
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Zone) error {
		return call(ctx, s, &msg.DNSConnect, &msg.ZoneRequest{Zone: *kinds.Copy(&routing.Zone{Name: key.Name}, want)})
	},
}

var registries = rules[kinds.Registry]{
	reads: management, writes: management,
	name: func(name string) string {
		host, err := model.RegistryHost(name)
		if err != nil {
			return "registry.example.com:5000"
		}
		return host
	},
	list: func(s *stage) iter.Seq[kinds.Key] {
		logins := s.base.Variables(state.Range{Namespace: model.DefaultNamespace, Prefix: model.RegistryLogins})
		return keysOf(logins, func(sealed *model.SealedVariable) (string, string, bool) {
			host := strings.TrimPrefix(sealed.Path, model.RegistryLogins)
			if v, err := s.Secrets.OpenLocal(sealed); err == nil { // otherwise read says so
				host = cmp.Or(v.Items["registry"], host)
			}
			return "", host, true
		})
	},
	read: func(ctx context.Context, s *stage, key kinds.Key) (*kinds.Registry, error) {
		v, err := s.variable(ctx, model.DefaultNamespace, model.RegistryLoginPath(key.Name))
		if v == nil {
			return nil, err
		}
		return &kinds.Registry{Username: v.Items["username"], Password: kinds.Secret(v.Items["password"])}, nil
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Registry) error {
		login := model.RegistryLogin(key.Name, want.Username, string(want.Password))
		return s.putVariable(ctx, login.Namespace, login.Path, login.Items)
	},
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		return s.putVariable(ctx, model.DefaultNamespace, model.RegistryLoginPath(key.Name), nil)
	},
}

var receivers = rules[kinds.Receiver]{
	reads: writesSettings, writes: writesSettings, exports: management, remove: byName(&msg.ReceiverDelete), isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.Receivers(), func(r *alert.Receiver) (string, string, bool) { return "", r.Name, true })
	},
	read: func(ctx context.Context, s *stage, key kinds.Key) (*kinds.Receiver, error) {
		stored := s.snapshot().Receiver(key.Name)
		if stored == nil {
			return nil, nil
		}
		opened, err := s.Secrets.OpenReceiver(ctx, *stored)
		return described[kinds.Receiver](opened), err
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Receiver) error {
		return call(ctx, s, &msg.ReceiverPut, &msg.ReceiverRequest{Receiver: *kinds.Copy(&alert.Receiver{Name: key.Name}, want), Replace: true})
	},
}

var backupSettings = rules[kinds.Backup]{
	reads: readsSettings, writes: needs(msg.BackupChange.Needs), list: single, stays: "disabled = true turns backups off", isAlone: true,
	read: func(_ context.Context, s *stage, _ kinds.Key) (*kinds.Backup, error) {
		config := s.snapshot().BackupConfig()
		if config == nil {
			return nil, nil
		}
		return kinds.Copy(kinds.Copy(&kinds.Backup{Address: config.Destination.Address}, &config.Settings), &config.Settings.Keep), nil
	},
	write: func(ctx context.Context, s *stage, _ kinds.Key, want, have *kinds.Backup) error {
		if have == nil {
			return byCommand("no backups are made until you connect the address, and keep its key: steppe backup init " + hint.Word(want.Address))
		}
		if have.Address != strings.TrimSpace(want.Address) {
			return conflict("they go to %s. For another address, first run steppe backup init -replace %s", have.Address, hint.Word(want.Address))
		}
		next := described[backup.Settings](want)
		kinds.Copy(&next.Keep, want)
		command, err := backups.WithSettings(*s.snapshot().BackupConfig(), *next, s.now)
		if err != nil {
			return err
		}
		return s.propose(ctx, command)
	},
}

var rebootWindow = rules[kinds.RebootWindow]{
	reads: readsSettings, writes: management, list: single, isAlone: true,
	read: func(_ context.Context, s *stage, _ kinds.Key) (*kinds.RebootWindow, error) {
		w := s.snapshot().RebootWindow()
		if w == nil {
			return nil, nil
		}
		words := strings.Fields(w.String())
		return &kinds.RebootWindow{Day: words[0], Hours: words[1], TimeZone: w.Zone, Accept: w.Accept}, nil
	},
	write: func(ctx context.Context, s *stage, _ kinds.Key, want, _ *kinds.RebootWindow) error {
		w, err := operation.ParseRebootWindow(want.Day, want.Hours, want.TimeZone)
		if err != nil {
			return err
		}
		w.Accept = want.Accept
		if err := reboot.AdmitWindow(w, s.snapshot().RebootWindow(), s.who.Label(), s.now); err != nil {
			return err
		}
		return s.propose(ctx, &fsm.PutRebootWindow{Window: w})
	},
	remove: func(ctx context.Context, s *stage, _ kinds.Key) error { return s.propose(ctx, &fsm.PutRebootWindow{}) },
}
