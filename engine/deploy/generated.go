package deploy

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// generatedName matches a variable of Coolify's templates that asks for a random value of a kind and a length.
var generatedName = lazy.Regexp(`^SERVICE_(PASSWORD|PASSWORDWITHSYMBOLS|BASE64|REALBASE64|HEX|USER|LOWERCASEUSER)_(?:(32|64|128)(?:_|$))?`)

// generated has the values of a template. Their variable belongs to no set, so it stays with the volumes when the app is deleted.
type generated struct {
	stored *model.Variable
	items  map[string]string
	fresh  []string // the names of new random values
}

// generate returns a random value for a name, or "" if that asks for none.
func generate(name string) string {
	match := generatedName().FindStringSubmatch(name)
	if match == nil {
		return ""
	}
	length, _ := strconv.Atoi(cmp.Or(match[2], "32"))
	random := make([]byte, length)
	_, _ = rand.Read(random) // it never fails
	// The first characters satisfy the usual rules for passwords and names.
	text := "aZ7" + strings.NewReplacer("+", "x", "/", "y").Replace(base64.StdEncoding.EncodeToString(random))
	switch match[1] {
	case "REALBASE64":
		return base64.StdEncoding.EncodeToString(random)
	case "HEX":
		return hex.EncodeToString(random)[:length]
	case "USER", "LOWERCASEUSER":
		return strings.ToLower(text[:16])
	case "PASSWORDWITHSYMBOLS":
		return text[:length-2] + "-!"
	}
	return text[:length]
}

// offerValues gives a Compose file the variables of the options, and a template its passwords and addresses.
func (r *run) offerValues(ctx context.Context, o *convert.Options) {
	for name, text := range r.Env {
		o.Env = append(o.Env, name+"="+text)
	}
	domains := r.Domains
	o.Template = func(t *convert.Template) error {
		stored, err := r.variable(ctx, "compose/"+t.Project+"/generated")
		if err == nil {
			r.generated = generated{stored: stored, items: maps.Clone(stored.Items)}
			r.Domains = domains // the project is read again once its name is settled
			r.fill(t)
		}
		return err
	}
}

// fill completes a template. Its sites take the domains in order, and leave the rest to the main service.
func (r *run) fill(t *convert.Template) {
	g := &r.generated
	maps.Copy(g.items, r.Env)
	for _, name := range t.Names {
		if random := generate(name); random != "" {
			if t.Env[name]+g.items[name] == "" {
				g.fresh = append(g.fresh, name)
			}
			g.items[name] = cmp.Or(t.Env[name], g.items[name], random)
		}
	}
	for name, text := range g.items {
		t.Env[name] = cmp.Or(t.Env[name], text)
	}
	for i, site := range t.Sites {
		key, label := "host."+site, t.Project
		if t.Env["SERVICE_URL_"+site]+t.Env["SERVICE_FQDN_"+site] != "" { // the user knows of another way there
			continue
		}
		if i > 0 || slices.Contains(slices.Collect(maps.Values(g.items)), r.host(label)) {
			label += "-" + site
		}
		g.items[key] = cmp.Or(g.items[key], r.host(label))
		if len(r.Domains) > 0 {
			g.items[key] = r.Domains[0]
			r.Domains = r.Domains[1:]
		}
		entry := &routing.Entry{Host: g.items[key], Route: &model.Route{}}
		if r.routes.ACME && routing.PublicHost(entry.Host) {
			entry.Route.HTTPS = model.HTTPSRequired
		}
		t.URLs[site] = r.routes.Nodes.URL(entry, nil)
	}
}

// storeGenerated saves a template's values. It refuses new passwords for data whose own are lost.
func (r *run) storeGenerated(ctx context.Context, b *apply.Bundle) error {
	g := &r.generated
	if g.stored == nil || r.RehearseOnly || maps.Equal(g.items, g.stored.Items) {
		return nil
	}
	if len(g.fresh) > 0 && len(g.stored.Items) == 0 && !r.Force {
		if volume, err := b.ExistingVolume(); err != nil {
			return err
		} else if volume != "" {
			return conflict("the volume %s has data, which new values of %s would not open. Bring the old ones back with steppe undo var %s, "+
				"give them with -e, choose another -name, or go on with -force", volume, strings.Join(g.fresh, ", "), g.stored.Path)
		}
	}
	_, _, err := r.client.Variables().Put(ctx, &model.Variable{Path: g.stored.Path, Items: g.items}, &g.stored.ModifyIndex, nil)
	if err == nil && len(g.fresh) > 0 {
		r.say("  %-9s %s. To see them: steppe var get %s", "generated", strings.Join(g.fresh, ", "), g.stored.Path)
	}
	return err
}
