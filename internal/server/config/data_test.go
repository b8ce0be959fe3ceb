// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

// TestDataVoters: all daemons that read the same list find the same voters.
func TestDataVoters(t *testing.T) {
	segment := func(names string) string {
		text := "Spread_Segment unicast {"
		for i, n := range strings.Fields(names) {
			text += "\n" + n + " 10.0.0." + string(rune('1'+i))
		}
		return text + " }\n"
	}
	for _, x := range []struct{ file, args, want, problem string }{
		{segment("c"), "", "c", ""},
		{segment("c b"), "", "c", ""},
		{segment("c b a"), "", "c b a", ""},
		{segment("i h g f e d c b a"), "", "i h g f e d c", ""},
		{segment("c b a") + "DataVoters = { a }", "", "a", ""},
		{segment("c b a") + "DataVoters = { a c }", "", "a c", "2 voters tolerate only as many failures as 1 voter"},
		{segment("c b a") + "DataVoters = { a }", "--data-voters=b", "b", ""},
		{segment("evensong-7d9c5b8f6d-x2x4q b a") + "DataVoters = { evensong-7d9c5b8f6d-x2x4q }", "", "evenso~fqpbyo~x2x4q", ""},
		{segment("c b a") + "DataVoters = { a d b }", "", "", `there is no daemon "d"`},
		{segment("c b a") + "DataVoters = { a a b }", "", "", `DataVoters lists "a" twice`},
		{segment("c b a") + "DataVoters = { }", "", "", "DataVoters has no names; use 1 to 7"},
		{segment("c b a"), "--data-voters=d", "", `there is no daemon "d"`},
		{"", "--name=c --peer=b=10.0.0.2,a=10.0.0.3", "", ""},
		{"", "--name=c --peer=10.0.0.2 --data-voters=c,b,a", "c b a", ""},
	} {
		var file *Config
		var c Config
		var err error
		if x.file != "" {
			c, err = Parse("f", []byte(x.file))
			file = &c
		}
		if err == nil {
			c, err = Assemble(file, flags(t, append(strings.Fields(x.args), "--state-dir=/s")...), env(nil), hostAlpha)
		}
		said := Problems(c.Warnings).Error()
		if err != nil {
			said += err.Error()
		}
		if got := strings.Join(c.DataVoters(), " "); (err == nil && got != x.want) || x.want == "" && x.problem != "" && err == nil || !strings.Contains(said, x.problem) {
			t.Errorf("%q %s: %q, %v, %s; want %q, %s", x.file, x.args, got, err, said, x.want, x.problem)
		}
	}
}

func TestDataOnDisk(t *testing.T) {
	for _, x := range []struct {
		args string
		want bool
	}{{"", false}, {"--state-dir=/s", true}, {"--state-dir=/s --data-durability=MEMORY", false}, {"--state-dir=/s --data-durability=disk", true}} {
		c, err := Assemble(nil, flags(t, strings.Fields(x.args)...), env(nil), hostAlpha)
		if err != nil || c.DataOnDisk() != x.want {
			t.Errorf("%q: %v, %v", x.args, c.DataOnDisk(), err)
		}
	}
}

func TestVariablesFromTemplates(t *testing.T) {
	for list, warns := range map[string]bool{
		"[a b c]": true, "['a', 'b', 'c']": true, "'a,b,c'": true, "a;b;c": true, "a:4803,b:4803,c:4803": true,
		"$(VOTERS)": true, "${VOTERS}": true, "{a,b,c}\n": false, "a,db_2.example-1.org,fd00::3": false,
	} {
		c, err := Assemble(nil, nil, env(map[string]string{
			"EVENSONG_NAME": "a\n", "EVENSONG_TOKEN_TIMEOUT": " 2s ", "EVENSONG_DATA_VOTERS": list,
		}), hostAlpha)
		said := Problems(c.Warnings).Error()
		if err != nil || strings.Contains(said, "no host name has") != warns {
			t.Errorf("%q: error %v, warnings %q", list, err, said)
		}
	}
}
