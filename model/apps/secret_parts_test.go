package apps

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestSecretParts(t *testing.T) {
	for text, want := range map[string]string{
		"serve --password=hunter2 --port=80":                                    "hunter2",
		"serve\x00-v\x00--password\x00hunter":                                   "hunter",
		"serve|--db-password|two words|--verbose":                               "two words",
		"serve --api-key hunter2 -v":                                            "hunter2",
		"A=1\nAPI_TOKEN=hunter2\nTOKEN_TTL=3600\n":                              "hunter2",
		`{"user":"ann","password":"two words"}`:                                 "two words",
		"db:\n  password: hunter2\n":                                            "hunter2",
		"requirepass hunter2\n":                                                 "hunter2",
		"curl -u me:hunter2 https://example.com":                                "hunter2",
		"curl|-H|Authorization: Bearer abc123def456":                            "abc123def456",
		"pg_dump postgres://ann:hunter2@db/shop":                                "hunter2",
		"mysqldump -uroot -phunter shop":                                        "hunter",
		"-uroot|-pq8Zr2kT0":                                                     "q8Zr2kT0",
		"redis-cli -h db -a hunter2 SAVE":                                       "hunter2",
		"curl https://hooks.test/T0/B0/q8Zr2kT0xw91LmPb7Vc3":                    "q8Zr2kT0xw91LmPb7Vc3",
		"-----BEGIN PRIVATE KEY-----\nAA\n-----END PRIVATE KEY-----\n":          "-----BEGIN PRIVATE KEY-----\nAA\n-----END PRIVATE KEY-----",
		"<password>hunter</password>":                                           "hunter",
		"define('DB_PASSWORD', 'hunter');":                                      "hunter",
		"password: |\n  q8Zr2\n":                                                "q8Zr2",
		"- name: DB_PASSWORD\n  value: q8Zr2\n":                                 "q8Zr2",
		`PASSWORD={{ keyOrDefault "a/b" "q8Zr2" }}`:                             "q8Zr2",
		"PASSWORD=${PW:-q8Zr2}":                                                 "q8Zr2",
		"stats auth admin:q8Zr2":                                                "q8Zr2",
		"https://example.com/a.tgz?sig=hunter":                                  "hunter",
		`{{ with secret "kv/k8s1a" }}{{ .Data.s3key | base64Decode }}{{ end }}`: "",
		"PASSWORD={{ .password }}\nTOKEN=${TOKEN}\nKEY=$KEY":                    "",
		"--password-file=/run/secrets/db --tls-key /etc/tls.key --auth=no":      "",
		"proxy_pass http://backend;\nfastcgi_pass 127.0.0.1:9000;":              "",
		"registry.test/token-service:1.25":                                      "",
		"docker run -u 1000:1000 -p8080:80 --no-password --verbose":             "",
	} {
		text = regexp.MustCompile(`(\S)\|(\S)`).ReplaceAllString(text, "$1"+WordBreak+"$2")
		var found []string
		for _, part := range SecretParts("", text) {
			found = append(found, text[part.Start:part.End])
		}
		if got := strings.Join(slices.Compact(found), "|"); got != want {
			t.Errorf("%q has the secrets %q, want %q", text, got, want)
		}
	}
}
