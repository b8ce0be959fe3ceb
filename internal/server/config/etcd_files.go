// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// An operator who comes from etcd may give its file to Evensong. The reader then names the counterpart of each setting,
// in place of an error for each line. It never shows a value, which may be a secret.

var (
	// etcdVariable matches an assignment, or a word of its own as in YAML, JSON and a Dockerfile, but no reference.
	etcdVariable = regexp.MustCompile(`\b(ETCD_[A-Z0-9_]+)=|(?:^|[\s"'\[,]|[^$]\{)(ETCD_[A-Z0-9_]+)\b`)
	commandFlag  = regexp.MustCompile(`(?:^|[\s"'=\[,])(--?)([a-z][a-z0-9-]*)`)
	yamlKey      = regexp.MustCompile(`(^\s*|[{,]\s*)["']?([a-z][a-z0-9-]*)["']?\s*:`)
	lineComment  = regexp.MustCompile(`(?:^|\s)#.*`)
)

// An etcdSetting is a setting in a file of etcd.
type etcdSetting struct {
	line   int
	name   string // as the file has it
	advice string
}

// etcdFile reports whether a file configures etcd. If so, it adds a notice for each setting.
func (r *reader) etcdFile(data []byte) bool {
	if bytes.Contains(data, []byte(segmentKeyword)) {
		return false
	}
	list := etcdSettings(data)
	showsEtcd := func(s etcdSetting) bool {
		_, isOurs := settingOf(strings.TrimLeft(s.name, "-"))
		return !isOurs && strings.ContainsAny(s.name, "-_") // many programs have a key of one word, such as "debug"
	}
	if !slices.ContainsFunc(list, showsEtcd) {
		return false
	}
	r.errorf(place{1, 1}, `write a new file with the counterparts below; see "evensong help coming-from-etcd"`,
		"the file has settings of etcd, which Evensong cannot read")
	for _, s := range list {
		r.report(Notice, place{s.line, 1}, withDirectives(s.advice), "%s is a setting of etcd", shown(s.name))
	}
	return true
}

// etcdSettings returns etcd's variables, flags and keys in a file such as /etc/default/etcd, a unit or a manifest.
// Beside variables or flags, keys of one word do not count, because a manifest has its own keys such as "name".
func etcdSettings(data []byte) []etcdSetting {
	var words, keys []etcdSetting
	number := 0
	section := ""
	for line := range strings.Lines(string(data)) {
		number++
		line = lineComment.ReplaceAllString(line, "")
		for _, m := range etcdVariable.FindAllStringSubmatch(line, -1) {
			name := m[1] + m[2]
			words = append(words, etcdSetting{number, name, etcdVariableAdvice(name)})
		}
		for _, m := range commandFlag.FindAllStringSubmatch(line, -1) {
			words = append(words, etcdSetting{number, m[1] + m[2], EtcdFlagAdvice(m[2])})
		}
		for _, m := range yamlKey.FindAllStringSubmatch(line, -1) {
			indent := m[1]
			key := m[2]
			if indent == "" || strings.HasSuffix(key, "-transport-security") {
				section = key
			}
			advice := EtcdFlagAdvice(key)
			if section == "peer-transport-security" && EtcdFlagAdvice("peer-"+key) != "" {
				advice = EtcdFlagAdvice("peer-" + key)
			}
			keys = append(keys, etcdSetting{number, key, advice})
		}
	}
	isUnknown := func(s etcdSetting) bool { return s.advice == "" }
	words = slices.DeleteFunc(words, isUnknown)
	if len(words) > 0 {
		keys = slices.DeleteFunc(keys, func(s etcdSetting) bool { return !strings.Contains(s.name, "-") })
	}
	return append(words, slices.DeleteFunc(keys, isUnknown)...)
}

// withDirectives rewrites each flag in an advice as "Directive (--flag)", if the flag has a directive.
func withDirectives(advice string) string {
	words := strings.Split(advice, " ")
	for i, word := range words {
		flag := strings.TrimRight(word, ",;")
		name, isFlag := strings.CutPrefix(flag, "--")
		s, _ := settingOf(name)
		if isFlag && s.Directive != "" {
			words[i] = s.Directive + " (" + flag + ")" + word[len(flag):]
		}
	}
	return strings.Join(words, " ")
}
