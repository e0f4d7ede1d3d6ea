package render

import (
	"fmt"
	"testing"
)

func TestNumbersKeepTheirDigits(t *testing.T) {
	var examples []example
	for _, n := range []string{
		"0", "8080", "12345678", "-12345678", "9007199254740993", "18446744073709551615", "123456789012345678901234567890",
		"0.1", "1.10", "2.0", "1234567.89", "0.0000001", "3.14159265358979323846264338", "1e3",
	} {
		for _, parse := range []string{"parseJSON", "sprig_fromJson", "parseYAML"} {
			doc := fmt.Sprintf("{{$d := %s `{\"n\": %s, \"l\": [%[2]s]}`}}", parse, n)
			examples = append(examples,
				example{doc + `{{$d.n}} {{print $d.n}} {{printf "%v" $d.n}} {{sprig_quote $d.n}} {{join "," $d.l}}`,
					fmt.Sprintf(`%s %[1]s %[1]s "%[1]s" %[1]s`, n)},
				example{doc + `{{toJSON $d}}`, fmt.Sprintf(`{"l":[%s],"n":%[1]s}`, n)},
				example{doc + `{{toYAML $d.l}}`, "- " + n},
				example{doc + `{{toTOML $d}}`, fmt.Sprintf("l = [%s]\nn = %[1]s", n)},
			)
		}
	}
	wantOutputs(t, append(examples, []example{
		{`{{$n := parseJSON "9007199254740993"}}{{printf "%d %.0f %18v" $n $n $n}} {{sprig_add $n 2}}`,
			"9007199254740993 9007199254740993   9007199254740993 9007199254740995"},
		{`{{$n := parseJSON "9007199254740993"}}{{eq $n 9007199254740993}} {{eq $n 9007199254740992}} {{gt $n 9007199254740992}}`, "true false true"},
		{`{{parseJSON "12345678" | add 1}} {{parseFloat "12345678.5"}} {{parseJSON "7" | printf "%03d"}}`, "12345679 12345678.5 007"},
		{`{{parseYAML "# nothing" | toJSON}} {{parseYAML "a: &x {n: 1.10}\nb: {<<: *x}" | toJSON}}`, `null {"a":{"n":1.10},"b":{"n":1.10}}`},
		{`{{parseYAML "a: &x 1.50\nb: *x\n1.10: [.5, +1_000.25, .inf, !!float 3]"}}`, "map[1.10:[0.5 1000.25 +Inf 3] a:1.50 b:1.50]"},
	}...))
}

// What keeps the digits must not show in arithmetic, comparisons and conditions.
func TestParsedNumbersCalculateAsFloats(t *testing.T) {
	wantOutputs(t, []example{
		{`{{parseJSON "7" | divide 2}} {{parseJSON "7.0" | divide 2}} {{parseYAML "7" | divide 2}} {{parseYAML "7.0" | divide 2}}`, "3.5 3.5 3 3.5"},
		{`{{parseJSON "0" | add 1 | divide 2}} {{parseJSON "1.50" | multiply 2}} {{parseJSON "7" | modulo 4}} {{1 | divide (parseJSON "0")}}`, "0.5 3 3 +Inf"},
		{`{{parseJSON "9007199254740993" | add 0}}`, "9.007199254740992e+15"},
		{`{{range parseJSON "[0, 0.0, -0, 0e3, 1, 0.10, 9007199254740993]"}}{{if .}}y{{else}}n{{end}}{{end}}`, "nnnnyyy"},
		{`{{$z := parseYAML "0.00"}}{{not $z}} {{or $z 5}} {{sprig_default 6 $z}} {{sprig_empty $z}} {{with $z}}y{{end}}`, "true 5 6 true "},
		{`{{$n := parseJSON "1.50"}}{{eq $n 1.5}} {{eq $n "1.5"}} {{eq $n "1.50"}} {{lt $n 2.0}} {{ge $n 1.5}} {{ne $n 1}}`, "true true true true true true"},
		{`{{lt (parseJSON "9") (parseJSON "10.0")}} {{in (parseJSON "[1.0, 2]") 1}} {{lt (parseYAML ".nan") 1.0}}`, "true true false"},
		{`{{$n := parseJSON "2.50"}}{{printf "%.1f %g %e" $n $n $n}} {{sprig_int $n}} {{loop $n}} {{printf "%.2f" (parseJSON "3")}}`,
			"2.5 2.5 2.500000e+00 2 [0 1] 3.00"},
	})
	wantErrors(t, []example{
		{`{{parseJSON "1 2"}}`, "not JSON"}, {`{{parseJSON "1e999"}}`, "not JSON"}, {`{{parseYAML "1.5: a\n1.5: b"}}`, "not YAML"},
		{`{{lt 1 "2"}}`, "two numbers or two texts"},
	})
}
