package platform

import (
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/steppe-project/steppe/model/builds"
)

func readDescriptor(text string) (*Descriptor, error) {
	return ReadDescriptor(fstest.MapFS{
		"project.toml":       {Data: []byte(text)},
		"own/buildpack.toml": {Data: []byte("[buildpack]\nid = 'own/thing'\nversion = '1.2.3'")},
		"bad/buildpack.toml": {Data: []byte("\n[buildpack")},
	})
}

func TestDescriptor(t *testing.T) {
	type group = []builds.Buildpack
	for text, want := range map[string]Descriptor{
		"name = 'Julia'\n[deps]\nbroken":                                    {},
		"[_]\nschema-version = '0.2'\n[io.buildpacks]\nexclude = ['spec/']": {Exclude: []string{"spec/"}},
		"[_]\nschema-version = '0.2'\n[com.heroku.buildpacks.deb-packages]\ninstall = ['ffmpeg']": {
			Buildpacks: builds.Buildpacks{Builder: "heroku/builder:24"},
		},
		"[build]\nbuilder = 'b'\ninclude = ['*.go']\nbuildpacks = [{id = 'a/b', version = 'latest'}]\nenv = [{name = 'BP_N', value = 17}]": {
			Buildpacks: builds.Buildpacks{Builder: "b", Group: group{{ID: "a/b"}}, Env: texts{"BP_N": "17"}}, Include: []string{"*.go"},
		},
		"[io.buildpacks]\ngroup = [{uri = 'team/a:1'}, {uri = 'from=builder'}, {id = 'example.test/team/b'}, {id = 'google.go.build'}]": {
			Buildpacks: builds.Buildpacks{Pre: group{{Image: "team/a:1"}}, Post: group{{Image: "example.test/team/b"}, {ID: "google.go.build"}}},
		},
		"[_]\nschema-version = '0.3'\n[io.buildpacks]\ngroup = [{id = 'a/test', exec-env = ['test']}, {id = 'a/b', exec-env = ['production']}]": {
			Buildpacks: builds.Buildpacks{Group: group{{ID: "a/b"}}},
		},
		`[io.buildpacks]
		buidler = "misspelt"
		pre.group = [{uri = "./own"}, {uri = "docker://example.test/a:1"}, {uri = "example.test/team/b"}]
		group = [{uri = "urn:cnb:builder:paketo-buildpacks/go@1.0"}, {uri = "heroku/procfile"}]
		build.env = [{name = "A", value = " b "}]
		[[io.buildpacks.post.group]]
		id = "me/last"
		script = {api = "0.10", inline = """a
b"""}`: {
			Buildpacks: builds.Buildpacks{
				Builder: "paketobuildpacks/builder-jammy-base", Env: texts{"A": " b "},
				Pre:   group{{ID: "own/thing", Version: "1.2.3", Dir: "own"}, {Image: "example.test/a:1"}, {Image: "example.test/team/b"}},
				Group: group{{ID: "paketo-buildpacks/go", Version: "1.0"}, {ID: "heroku/procfile"}},
				Post:  group{{ID: "me/last", Script: &builds.Script{API: "0.10", Inline: "a\nb"}}},
			},
			LeftOut: []string{"project.toml:2: io.buildpacks.buidler"},
		},
	} {
		for _, saved := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
			if got, err := readDescriptor(saved); err != nil || !reflect.DeepEqual(*got, want) {
				t.Errorf("%q\ngot  %+v, %v\nwant %+v", saved, got, err, &want)
			}
		}
	}
}

func TestDescriptorMistakesNameTheirLine(t *testing.T) {
	for text, want := range map[string]string{
		"[_]\nschema-version = '0.9'":                                   "project.toml:2: schema-version",
		"[io.buildpacks]\nbuilder = “a”":                                "project.toml:2: the line has typographic quotes",
		"[io.buildpacks]\ninclude = ['a']\nexclude = ['b']":             "project.toml:3: include and exclude",
		"[[io.buildpacks.build.env]]\nname = 'A'\nvalue = 3.10":         "project.toml:3: put the value in quotes",
		"[[io.buildpacks.group]]\nversion = '1'":                        "project.toml:1: a buildpack needs an id",
		"[[io.buildpacks.group]]\nuri = 'https://example.test/a.tgz'":   "project.toml:2: uri must name",
		"[[io.buildpacks.group]]\nuri = '../outside'":                   "project.toml:2: uri must name",
		"[[io.buildpacks.group]]\nuri = 'bad'":                          "bad/buildpack.toml:2: this is not TOML",
		"[[io.buildpacks.group]]\nid = 'a/b'\nscript = {inline = 'ls'}": "project.toml:1: an inline buildpack needs",
		"\n[[io.buildpacks.build.env]]\nname = '../a'":                  "project.toml:2: a variable needs a name",
	} {
		if _, err := readDescriptor(text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}
