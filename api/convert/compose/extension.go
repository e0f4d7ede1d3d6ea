package compose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// extensionField is the Compose extension for settings that Compose lacks. They use the same names as in job files.
const extensionField = "x-steppe"

// extension is the content of extensionField.
type extension struct {
	// Route holds attributes that apply to all routes of the service. Routes lists additional routes.
	Route   map[string]any
	Routes  []any
	Scaling *scaling
	// Release is the service's release command.
	Release string
}

func (s *service) readExtension() {
	if value := s.Extensions[extensionField]; value != nil {
		s.decode(extensionField, value, reflect.ValueOf(&s.extension).Elem())
	}
	s.refuseStrayGuards()
	given, _ := s.Extensions[extensionField].(map[string]any)
	if s.refusesSecret("release", given["release"]) {
		s.extension.Release = ""
	}
	if s.refusesSecret("scaling", given["scaling"]) {
		s.extension.Scaling = nil
	}
	if s.extension.Release != "" && (s.isGuest() || s.ends() || s.everywhere()) {
		s.refuseExtension(extensionField+".release", "only a replicated service with a network of its own can have a release command")
	}
	if s.extension.Scaling != nil && s.isGuest() {
		s.refuseExtension(extensionField+".scaling", "it is a task in the job of %s: move the field there", s.host.Name)
	}
}

// refusesSecret refuses an attribute of the extension into which interpolation has put a secret, and reports whether it has.
func (s *service) refusesSecret(attribute string, value any) bool {
	for _, text := range publicTexts(value) {
		for _, name := range s.p.filledWith[text] {
			s.note(extensionField+"."+attribute, refused, "${%s} looks secret, and this is part of the job, which others can read: "+
				"write $$%[1]s in a shell's command and give the service that variable, or rename the variable if it is no secret", name)
			return true
		}
	}
	return false
}

// refuseExtension reports an invalid extension field. It also drops the service's routes, because the field may have been meant
// to restrict access to them.
func (s *service) refuseExtension(field, format string, args ...any) {
	s.note(field, refused, "%s", s.p.redact(fmt.Sprintf(format, args...)))
	s.refusal = &tags.Refusal{Origin: extensionField, Problem: "a part of it is refused"}
}

// extendRoutes returns the routes from the labels and the extension, with the extension's common attributes applied to each.
func (s *service) extendRoutes(routes []tags.Route) []tags.Route {
	const common = extensionField + ".route"
	if s.extension.Route != nil && len(routes)+len(s.extension.Routes) == 0 || s.extension.Route["host"] != nil {
		s.refuseExtension(common, "it only changes the routes that the service has: to add one, write routes: [{host: HOST, port: PORT}]")
		return nil
	}
	for i := range routes {
		if s.extension.Route != nil {
			s.setAttributes(common, s.extension.Route, &routes[i])
			s.validate(common, routes[i].Route)
		}
	}
	for i, item := range s.extension.Routes {
		field := fmt.Sprint(extensionField, ".routes.", i)
		r := tags.Route{Route: &model.Route{}, Origin: fmt.Sprint("route ", i+1, " of ", extensionField)}
		var attributes map[string]any
		s.decode(field, item, reflect.ValueOf(&attributes).Elem())
		s.setAttributes(common, s.extension.Route, &r)
		s.setAttributes(field, attributes, &r)
		s.validate(field, r.Route)
		routes = append(routes, r)
	}
	return routes
}

func (s *service) setAttributes(field string, attributes map[string]any, r *tags.Route) {
	attributes = maps.Clone(attributes)
	if port, given := attributes["port"]; given {
		var number int
		s.decode(field+".port", port, reflect.ValueOf(&number).Elem())
		r.Port = strconv.Itoa(number)
		delete(attributes, "port")
	}
	switch given := attributes["login"].(type) {
	case bool, string: // interpolation gives a string
		var wanted bool
		s.decode(field+".login", given, reflect.ValueOf(&wanted).Elem())
		delete(attributes, "login")
		r.Login = nil
		if wanted {
			r.Login = &model.RouteLogin{}
		}
	}
	if attributes["basic_auth"] != nil {
		r.UsersFrom = strings.ReplaceAll(field, ".", "-")
	}
	s.decode(field, attributes, reflect.ValueOf(r.Route).Elem())
}

func (s *service) validate(field string, r *model.Route) {
	r.Canonicalize()
	for _, problem := range model.ValidateRoute("route", r) {
		s.refuseExtension(field, "%s", strings.TrimPrefix(problem.String(), "route."))
	}
	if a := r.BasicAuth; a != nil && a.Variable != "" && len(a.Users) > 0 {
		s.refuseExtension(field, "basic_auth has users and a variable: put all users into one of them")
	}
}

// decode copies a value from the Compose files into a Go value. Headers are merged with the existing ones; everything else is replaced.
func (s *service) decode(field string, value any, into reflect.Value) {
	mapping, isMapping := value.(map[string]any)
	list, isList := value.([]any)
	switch kind := into.Kind(); {
	case value == nil || isList && len(list) == 0: // likely an unset variable; an empty allow list would admit everybody
		s.refuseExtension(field, "it is empty: give it a value, or delete it")
	case kind == reflect.Interface:
		into.Set(reflect.ValueOf(value))
	case kind == reflect.Pointer:
		into.Set(reflect.New(into.Type().Elem()))
		s.decode(field, value, into.Elem())
	case kind == reflect.Slice:
		if !isList {
			list = []any{value}
		}
		into.Set(reflect.MakeSlice(into.Type(), len(list), len(list)))
		for i, item := range list {
			s.decode(field, item, into.Index(i))
		}
	case kind != reflect.Struct && kind != reflect.Map:
		if want := setScalar(fmt.Sprint(value), into); want != "" || isMapping || isList {
			s.refuseExtension(field, "it must be %s", cmp.Or(want, "a string"))
		}
	case !isMapping:
		s.refuseExtension(field, "it must be a mapping, as in {name: value}")
	case kind == reflect.Struct:
		s.decodeFields(field, mapping, into)
	default:
		merged := reflect.MakeMap(into.Type())
		for key, old := range into.Seq2() {
			merged.SetMapIndex(key, old)
		}
		for key, item := range mapping {
			element := reflect.New(into.Type().Elem()).Elem()
			s.decode(field+"."+key, item, element)
			merged.SetMapIndex(reflect.ValueOf(key), element)
		}
		into.Set(merged)
	}
}

func (s *service) decodeFields(field string, mapping map[string]any, into reflect.Value) {
	known := map[string]reflect.Value{}
	for f, value := range into.Fields() {
		name := model.AttributeName(into.Type(), f)
		if f.Name == model.LabelField(into.Type()) {
			name = "name"
		}
		known[name] = value
	}
	for name, value := range mapping {
		if target, found := known[name]; found {
			s.decode(field+"."+name, value, target)
		} else {
			s.refuseExtension(field+"."+name, "it is not known: write one of %s", strings.Join(keys(known), ", "))
		}
	}
}

// setScalar parses a scalar from text, because interpolation turns every value into a string. On failure it returns a
// description of the expected value.
func setScalar(text string, into reflect.Value) (want string) {
	var value any = text
	var err error
	switch into.Interface().(type) {
	case time.Duration:
		want = "a duration such as 10m"
		value, err = time.ParseDuration(text)
	case bool:
		want = "true or false"
		value, err = strconv.ParseBool(text)
	case int, int64:
		want = "a whole number"
		value, err = strconv.ParseInt(text, 10, 64)
	case float64:
		number, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(number) || math.IsInf(number, 0) {
			return "a number"
		}
		value = number
	}
	if err != nil {
		return want
	}
	into.Set(reflect.ValueOf(value).Convert(into.Type()))
	return ""
}

// publicTexts returns the strings of an extension that end up in the job.
func publicTexts(value any) (texts []string) {
	switch value := value.(type) {
	case string:
		return []string{value}
	case []any:
		for _, item := range value {
			texts = append(texts, publicTexts(item)...)
		}
	case map[string]any:
		for name, item := range value {
			if name != "users" {
				texts = append(texts, publicTexts(item)...)
			}
		}
	}
	return texts
}

// noteOtherProxies reports settings that publish the service through a proxy other than Traefik. They do not become routes,
// because the access restrictions are in that proxy's own files.
func (s *service) noteOtherProxies(fromFiles []string) {
	if len(s.asked) > 0 {
		return
	}
	note := func(field, proxy string, names []string, prefixes ...string) {
		i := slices.IndexFunc(names, func(name string) bool {
			return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name+".", prefix) })
		})
		if i >= 0 {
			s.note(field, differs, "%.60s is for %s, and no route leads here: add %s: {routes: [{host: HOST, port: PORT}]}, with the guards that the site had",
				names[i], proxy, extensionField)
		}
	}
	variables := append(keys(s.Environment), fromFiles...)
	note("labels", "Caddy", keys(s.Labels), "caddy.", "caddy_")
	note("deploy.labels", "Caddy", keys(s.Deploy.Labels), "caddy.", "caddy_")
	note("environment", "nginx-proxy", variables, "VIRTUAL_HOST.", "VIRTUAL_HOST_MULTIPORTS.")
	if s.p.coolify == nil {
		note("environment", "Coolify and steppe deploy", variables, "SERVICE_FQDN_", "SERVICE_URL_")
	}
	note("x-ports", "Uncloud", keys(s.Extensions), "x-ports.")
	note("x-caddy", "Uncloud", keys(s.Extensions), "x-caddy.")
}
