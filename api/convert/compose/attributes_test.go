package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
)

func TestAttributesOfScalingAndVolumes(t *testing.T) {
	const file = `name: shop
services:
  web:
    image: web
    volumes: [data:/data]
    x-steppe:
      release: ./migrate
      scaling:
        max: 5
        metric: [{name: queue, port: 9100, average: 10}]
        schedule: {days: [mon], from: "08:00", to: "18:00", min: 3}
        down: {window: 0s}
volumes:
  data:
    x-steppe: {size: 2048, backup: false, standby: true, standby_interval: 30s}
`
	run := func(text string) *convert.Result {
		r, err := Convert([]convert.Source{{Name: "compose.yaml", Data: []byte(text)}}, convert.Options{})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	applied(t, Site{Name: "shop"}, convert.Options{}, file) // the job file is valid
	r := run(file)
	job := strings.Join(strings.Fields(string(r.Jobs[0].HCL)), " ")
	for _, want := range []string{
		`metric "queue" { average = 10 port = "9100" }`, `schedule { days = ["mon"] from = "08:00" to = "18:00" min = 3 }`, `down { window = "0s" }`,
		`size = 2048 backup = false standby = true standby_interval = "30s"`, `"steppe.release" = "./migrate"`,
	} {
		if !strings.Contains(job, want) || r.Count(convert.Refused) > 0 {
			t.Errorf("want %s in %s\nand no refusal in %v", want, job, r.Notes)
		}
	}
	for good, bad := range map[string]string{"standby:": "standy:", "false": "maybe", "size:": "source:",
		"{window: 0s}": "[]", "average: 10}": "average: 10}, null"} {
		if r := run(strings.Replace(file, good, bad, 1)); r.Count(convert.Refused) != 1 {
			t.Errorf("%s: want one refusal in %v", bad, r.Notes)
		}
	}
}

func TestExtensionPutsNoPasswordIntoTheJob(t *testing.T) {
	const file = "services:\n  web: {image: web, volumes: [data:/data], x-steppe: {%s}}\nvolumes:\n  data: {x-steppe: {%s}}\n"
	for text, refusals := range map[string]int{
		fmt.Sprintf(file, `release: "migrate -p ${DB_PASSWORD}"`, ""):                                            1,
		fmt.Sprintf(file, `release: "migrate -p $$DB_PASSWORD -h ${DB_HOST}"`, ""):                               0,
		fmt.Sprintf(file, `scaling: {max: 2, metric: {name: q, query: "up{a='${DB_PASSWORD}'}", value: 1}}`, ""): 1,
		fmt.Sprintf(file, "", `before_backup: [redis-cli, -a, "${DB_PASSWORD}", SAVE]`):                          1,
	} {
		r, err := Convert([]convert.Source{{Name: "compose.yaml", Data: []byte(text)}}, convert.Options{Env: []string{"DB_PASSWORD=hunter2", "DB_HOST=db"}})
		must(t, err)
		if all := fmt.Sprint(string(r.Jobs[0].HCL), r.Notes); r.Count(convert.Refused) != refusals || strings.Contains(all, "hunter2") {
			t.Errorf("%s: want %d refusals and no password in %s", text, refusals, all)
		}
	}
}

func TestMissingVariableShowsNoPassword(t *testing.T) {
	file := "services:\n  web:\n    image: web\n    environment: [\"KEY=${KEY:?${DB_PASSWORD}}\"]\n"
	_, err := Convert([]convert.Source{{Name: "compose.yaml", Data: []byte(file)}}, convert.Options{Env: []string{"DB_PASSWORD=hunter2"}})
	if err == nil || !strings.Contains(err.Error(), "KEY") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v, want an error that names KEY and no password", err)
	}
}
