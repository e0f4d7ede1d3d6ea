package usage

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"strconv"

	"github.com/tinylib/msgp/msgp"
)

// maxValue is more than any machine can use, and small enough that no sum overflows.
const maxValue = 1e18

// Gap returns the value that stands for "not measured".
func Gap() float32 { return float32(math.NaN()) }

// IsGap reports whether v was not measured.
func IsGap(v float32) bool { return math.IsNaN(float64(v)) }

// Values are numbers with gaps: either one metric over time, or a sample, which is indexed by Metric.
type Values []float32

// NewSample returns a sample in which nothing is measured.
func NewSample() Values {
	s := make(Values, metrics)
	for m := range s {
		s[m] = Gap()
	}
	return s
}

// Checked returns a copy of a task's or node's sample that has every metric, and gaps in place of impossible values.
func (v Values) Checked() Values {
	s := NewSample()
	for m := range min(metrics, Metric(len(v))) {
		ofRoute := m >= Requests && m <= InFlight
		if !ofRoute && v[m] >= 0 && v[m] <= maxValue {
			s[m] = v[m]
		}
	}
	return s
}

// Add adds another sample to this one. A metric stays unmeasured (a gap) only if it is unmeasured in both.
func (v Values) Add(other Values) {
	for m, x := range other {
		switch {
		case IsGap(v[m]):
			v[m] = x
		case !IsGap(x):
			v[m] += x
		}
	}
}

// Figures returns what a sample has measured.
func (v Values) Figures() Figures {
	out := Figures{}
	for m, x := range v {
		if !IsGap(x) {
			out[Metric(m).String()] = math.Round(float64(x)*1000) / 1000
		}
	}
	return out
}

// MarshalJSON writes gaps as null.
func (v Values) MarshalJSON() ([]byte, error) {
	b := []byte{'['}
	for i, x := range v {
		if i > 0 {
			b = append(b, ',')
		}
		if IsGap(x) {
			b = append(b, "null"...)
		} else {
			b = strconv.AppendFloat(b, float64(x), 'f', -1, 32)
		}
	}
	return append(b, ']'), nil
}

// UnmarshalJSON reads null as a gap.
func (v *Values) UnmarshalJSON(b []byte) error {
	var list []*float32
	if err := json.Unmarshal(b, &list); err != nil {
		return err
	}
	*v = make(Values, len(list))
	for i, x := range list {
		(*v)[i] = Gap()
		if x != nil {
			(*v)[i] = *x
		}
	}
	return nil
}

// MarshalMsg appends the values as one string of bytes, four for each.
func (v Values) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendBytesHeader(b, uint32(4*len(v)))
	for _, x := range v {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b, nil
}

// UnmarshalMsg reads what MarshalMsg has written, and returns the rest.
func (v *Values) UnmarshalMsg(b []byte) ([]byte, error) {
	data, rest, err := msgp.ReadBytesZC(b)
	if err != nil {
		return nil, err
	}
	*v = make(Values, len(data)/4)
	for i := range *v {
		(*v)[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
	}
	return rest, nil
}
