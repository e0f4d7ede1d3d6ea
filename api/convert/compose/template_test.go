package compose

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
)

func fillWithExamples(t *convert.Template) error {
	t.Env["SERVICE_BASE64_KEY"] = "hunter2"
	for _, site := range t.Sites {
		t.URLs[site] = "https://" + strings.ToLower(site) + ".example.com"
	}
	return nil
}

func TestTemplate(t *testing.T) {
	const text = `# port: 3000
services:
  web:
    image: x
    command: [serve, $SERVICE_BASE64_KEY]
    environment: [SERVICE_URL_WEB, HOST=$SERVICE_FQDN_WEB, DB=$DB]
    volumes:
      - rows:/rows
      - {type: bind, source: ./run.sh, target: /run.sh, content: 'echo $HOME'}
  api:
    image: x
    environment:
      SERVICE_URL_WEB_81: /api
      SERVICE_URL_BANK: http://bank
      DB: ${DB:-shop}
  setup: {image: x, restart: "no", exclude_from_hc: true}
`
	inProject(t, map[string]string{"compose.yaml": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")})
	got := outcome(t, convert.Options{Template: fillWithExamples}, "compose.yaml")
	contains(t, got, "web.example.com/ leads to port 3000", "web.example.com/api leads to port 81", `DB = "shop" HOST = "web.example.com"`,
		`SERVICE_URL_WEB_81 = "https://web.example.com/api"`, `"value":"echo $HOME"`, `perms = "0755"`, `source = "p_rows"`,
		`job "setup" { type = "batch"`, "attempts = -1", "compose.yaml:10: service api")
	if strings.Contains(got, "bank.example.com") {
		t.Errorf("a variable with a value has become a site:\n%s", got)
	}
}

func TestOrdinaryFileIsNoTemplate(t *testing.T) {
	inProject(t, map[string]string{"compose.yaml": "services: {a: {image: x, environment: ['SERVICE_URL_A=${SERVICE_URL_A:-http://b}']}}"})
	if got := outcome(t, convert.Options{Template: fillWithExamples}, "compose.yaml"); got != outcome(t, convert.Options{}, "compose.yaml") {
		t.Errorf("it is converted as a template:\n%s", got)
	}
}

func TestStandaloneReadsNoOtherFile(t *testing.T) {
	for text, want := range map[string]string{
		"services: {a: {image: x, volumes: ['./mine:/mine:ro']}}":             "mine does not exist",
		"services: {<<: {a: {image: x, env_file: mine}}}":                     "a.env_file needs other files",
		"services: {a: {build: .}}":                                           "a.build needs",
		"services: {a: {image: x, secrets: [s]}}\nsecrets: {s: {file: mine}}": "s.file needs",
		"include: [mine]": "include needs",
	} {
		inProject(t, map[string]string{"compose.yaml": text, "mine": "A=1"})
		contains(t, outcome(t, convert.Options{Standalone: true}, "compose.yaml"), want)
	}
}

func TestRequiredVariablesOfATemplate(t *testing.T) {
	for value, want := range map[string]string{
		"${PLAYERS:?4}": `A = "4"`, "${TZ?UTC}": `A = "UTC"`, "${KEY:?${SERVICE_BASE64_KEY}}": `"A":"hunter2"`,
		"${PASSWORD:?set it}": "error", "${HOST:?}": "error",
	} {
		inProject(t, map[string]string{"compose.yaml": "# slogan: x\nservices: {a: {image: x, environment: ['A=" + value + "']}}"})
		contains(t, outcome(t, convert.Options{Template: fillWithExamples}, "compose.yaml"), want)
	}
}

func TestRouteLeadsToTCP(t *testing.T) {
	inProject(t, map[string]string{"compose.yaml": "services: {a: {image: x, expose: [53/udp], ports: ['69:69/udp'], environment: [SERVICE_URL_A]}}"})
	tcp := func(string) ([]int, bool) { return convert.TCPPorts([]string{"67/udp", "8888/tcp"}), true }
	contains(t, outcome(t, convert.Options{Template: fillWithExamples, ExposedTCP: tcp}, "compose.yaml"), "leads to port 8888")
}
