package deploy

import (
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// guards names the settings that ask visitors who they are, by their kinds.
var guards = map[string]string{apps.KindLogin: "a password for visitors", apps.KindTeam: "a login for teammates"}

// checkLogin refuses to bring an app that has a password or a login in the agent's region to a new one, where it would lack that.
func checkLogin(ctx context.Context, home *api.Client, region, name string) error {
	app, _, err := home.Apps().Get(ctx, name, nil)
	switch code := model.CodeOf(err); {
	case code == model.CodeNotFound || code == model.CodeInvalid: // it need not run here
		return nil
	case err != nil:
		return err
	case !app.Waiting && app.Services[0].Process == "": // the password of a file goes along
		return nil
	}
	kinds := seq.Select(seq.SortedKeys(guards), func(kind string) bool { return slices.Contains(settingsOf(app), guards[kind]) })
	if len(kinds) == 0 {
		return nil
	}
	there, _, err := home.WithRegion(region).Apps().Get(ctx, name, nil)
	for _, kind := range kinds {
		if model.CodeOf(err) == model.CodeNotFound || err == nil && there.Waiting && !slices.Contains(settingsOf(there), guards[kind]) {
			return model.Errorf(model.CodeConflict, "%s would be served in %s without its %s: first run steppe app create -region %[2]s %[1]s, "+
				"and repeat its settings with -region %[2]s", name, region, kind)
		}
	}
	return err
}

// warnOfMissingSettings names what an app has been given in the agent's region, and lacks in one that it has come to later.
func warnOfMissingSettings(ctx context.Context, o *base.IO, region, name string) {
	home, _, err := o.Client.Apps().Get(ctx, name, nil)
	if err != nil { // it need not run here
		return
	}
	there, _, err := o.Client.WithRegion(region).Apps().Get(ctx, name, nil)
	if err != nil { // the rollout has said why
		return
	}
	has := settingsOf(there)
	if missing := seq.Select(settingsOf(home), func(s string) bool { return !slices.Contains(has, s) }); len(missing) > 0 {
		o.Say("%s in %s, %s lacks these settings: %s. If it needs them, repeat their commands with -region %[2]s.",
			o.Paint(base.Yellow, "Warning:"), base.Clean(region), base.Clean(name), base.Clean(strings.Join(seq.Abridge(missing, 20), ", ")))
	}
}

// settingsOf names an app's settings, apart from the counts, which are each region's own.
func settingsOf(app *apps.App) (names []string) {
	for _, s := range app.Services {
		names = append(names, seq.Select(s.Set, func(kind string) bool { return kind != apps.KindCount && kind != apps.KindAutoscale })...)
		for _, v := range seq.Select(s.Variables, func(v apps.Variable) bool { return v.Source != apps.FromFile }) {
			names = append(names, v.Name)
		}
		for _, v := range seq.Select(s.Volumes, func(v apps.Volume) bool { return v.Source == apps.FromSetting }) {
			names = append(names, "volume "+v.Path)
		}
		for _, d := range s.Domains {
			if d.Source == apps.FromSetting {
				names = append(names, d.Host)
			}
			if d.User != "" {
				names = append(names, guards[apps.KindLogin])
			}
			if d.Team != nil {
				names = append(names, guards[apps.KindTeam])
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
