// SPDX-License-Identifier: Apache-2.0

package test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	compose "github.com/compose-spec/compose-go/v2/types"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/yaml"

	"evensong/internal/testing/testtext"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	return string(testtext.ReadFile(t, path))
}

// manifest has the objects in deploy/kubernetes.
type manifest struct {
	set            *apps.StatefulSet
	peers, clients *core.Service
	secret         *core.Secret
	budget         *policy.PodDisruptionBudget
}

// tlsMark begins the lines of the manifest for mutual TLS. tlsSecret is the Secret that an operator creates for them.
const tlsMark, tlsSecret = "#tls ", "evensong-peers"

// tlsAuthorities is the ConfigMap that an operator creates for PeerCA.
const tlsAuthorities = "evensong-authorities"

func manifestText(t *testing.T) string {
	return read(t, "../kubernetes/evensong.yaml") + "---\n" + read(t, "../kubernetes/secret.yaml")
}

// parseManifest refuses unknown kinds, unknown or repeated fields, and values of a wrong type.
func parseManifest(text string) (m manifest, err error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(core.AddToScheme(scheme), apps.AddToScheme(scheme), policy.AddToScheme(scheme)); err != nil {
		return m, err
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(text)))
	for {
		b, err := documents.Read()
		if err == io.EOF {
			break
		} else if err != nil {
			return m, err
		}
		object, _, err := decoder.Decode(b, nil, nil)
		if err != nil {
			return m, err
		}
		switch o := object.(type) {
		case *apps.StatefulSet:
			m.set = o
		case *core.Secret:
			m.secret = o
		case *policy.PodDisruptionBudget:
			m.budget = o
		case *core.Service:
			if o.Spec.ClusterIP == core.ClusterIPNone {
				m.peers = o
			} else {
				m.clients = o
			}
		default:
			return m, fmt.Errorf("the tests do not know %T", o)
		}
	}
	if m.set == nil || m.peers == nil || m.clients == nil || m.secret == nil || m.budget == nil {
		return m, errors.New("an object is missing")
	}
	return m, nil
}

func (m *manifest) container() *core.Container { return &m.set.Spec.Template.Spec.Containers[0] }

// port returns the port of the container that has a name; zero: it has none.
func (m *manifest) port(name intstr.IntOrString) core.ContainerPort {
	for _, p := range m.container().Ports {
		if p.Name == name.String() {
			return p
		}
	}
	return core.ContainerPort{}
}

func (m *manifest) podName(i int) string { return fmt.Sprint(m.set.Name, "-", i) }

// namespace is that of all objects.
const namespace = "shop"

// environment returns the variables of a pod. As in Kubernetes, $(NAME) stands for an earlier variable.
func (m *manifest) environment(i int) (env []string) {
	fields := map[string]string{"metadata.name": m.podName(i), "metadata.namespace": namespace}
	var earlier []string
	for _, e := range m.container().Env {
		value := strings.NewReplacer(earlier...).Replace(e.Value)
		if e.ValueFrom != nil {
			value = fields[e.ValueFrom.FieldRef.FieldPath]
		}
		earlier = append(earlier, "$("+e.Name+")", value)
		env = append(env, e.Name+"="+value)
	}
	return env
}

// problems returns the references between the objects that are wrong, and the protections that are missing.
func (m *manifest) problems() (out []string) {
	need := func(ok bool, what string) {
		if !ok {
			out = append(out, what)
		}
	}
	pod, c := &m.set.Spec.Template, m.container()
	for _, s := range []*meta.LabelSelector{m.set.Spec.Selector, m.budget.Spec.Selector,
		{MatchLabels: m.peers.Spec.Selector}, {MatchLabels: m.clients.Spec.Selector}} {
		selector, err := meta.LabelSelectorAsSelector(s)
		need(err == nil && !selector.Empty() && selector.Matches(labels.Set(pod.Labels)), "a selector misses the pods")
	}
	for _, p := range slices.Concat(m.peers.Spec.Ports, m.clients.Spec.Ports) {
		target := m.port(p.TargetPort)
		need(target.ContainerPort != 0 && target.Protocol == p.Protocol, "a Service has a wrong port")
	}
	for _, p := range []*core.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		need(p != nil && m.port(p.HTTPGet.Port).ContainerPort != 0, "a probe has no port")
	}
	var volumes, pods []string
	for _, v := range pod.Spec.Volumes {
		volumes = append(volumes, v.Name)
		need(v.Secret == nil || v.Secret.SecretName == m.secret.Name || v.Secret.SecretName == tlsSecret,
			"a volume names another Secret")
		need(v.ConfigMap == nil || v.ConfigMap.Name == tlsAuthorities, "a volume names another ConfigMap")
	}
	for _, v := range m.set.Spec.VolumeClaimTemplates {
		volumes = append(volumes, v.Name)
	}
	for _, v := range c.VolumeMounts {
		need(slices.Contains(volumes, v.Name), "a mount has no volume")
	}
	for i := range int(*m.set.Spec.Replicas) {
		pods = append(pods, m.podName(i))
	}
	voters := core.EnvVar{Name: "EVENSONG_FIRST_VOTERS", Value: strings.Join(pods, ",")}
	need(slices.Contains(c.Env, voters), "the voters are not the pods")
	need(slices.Contains(c.Env, core.EnvVar{Name: "EVENSONG_JOIN", Value: m.peers.Name}) &&
		m.peers.Spec.PublishNotReadyAddresses, "the join address does not resolve to all pods")
	need(slices.Contains(m.environment(0), "EVENSONG_ADVERTISE="+m.podName(0)+"."+m.peers.Name+"."+namespace+".svc"),
		"a pod does not advertise its own name")
	need(m.set.Spec.ServiceName == m.peers.Name, "the StatefulSet names another Service")
	need(2*m.budget.Spec.MaxUnavailable.IntValue() < len(pods), "the budget does not keep a majority")
	for _, value := range m.secret.StringData {
		need(value == "", "the Secret has a public value")
	}
	p, s := pod.Spec.SecurityContext, c.SecurityContext
	need(*p.RunAsNonRoot && *s.ReadOnlyRootFilesystem && !*s.AllowPrivilegeEscalation &&
		slices.Contains(s.Capabilities.Drop, "ALL"), "the container is not restricted")
	return out
}

func TestManifest(t *testing.T) {
	text := manifestText(t)
	for _, c := range []struct{ old, new, want string }{
		{"", "", ""},
		{"readinessProbe", "readynessProbe", "unknown field"},
		{"fsGroup:", "fsgroup:", "unknown field"},
		{"replicas: 3", "replicas: three", "cannot unmarshal"},
		{"policy/v1", "policy/v1beta1", "no kind"},
		{"replicas: 3", "replicas: 3\n  replicas: 3", "already set"},
		{"replicas: 3", "replicas: 2", "voters"},
		{"name: evensong\n  ports", "name: other\n  ports", "selector"},
		{"publishNotReadyAddresses: true", "publishNotReadyAddresses: false", "join address"},
		{"name: POD_NAME,", "name: POD,", "advertise"},
		{"port: admin", "port: http", "probe"},
		{"{name: run,", "{name: ran,", "mount"},
		{`tokens: ""`, `tokens: "0123456789abcdef"`, "public"},
	} {
		m, err := parseManifest(strings.Replace(text, c.old, c.new, 1))
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(m.problems(), "; ")
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("with %q in place of %q: got %q, want %q", c.new, c.old, got, c.want)
		}
	}
}

func TestManifestWithTLS(t *testing.T) {
	m, err := parseManifest(strings.ReplaceAll(manifestText(t), tlsMark, ""))
	check(t, err)
	if problems := m.problems(); len(problems) > 0 {
		t.Error(problems)
	}
	// A renewal replaces the whole Secret, at each pod at another time. So it must not have the authorities.
	pod := &m.set.Spec.Template.Spec
	c := &pod.Containers[0]
	ca := c.Env[slices.IndexFunc(c.Env, func(e core.EnvVar) bool { return e.Name == "EVENSONG_PEER_CA" })].Value
	for _, v := range pod.Volumes {
		hasCA := func(at core.VolumeMount) bool { return at.Name == v.Name && ca == at.MountPath+"/ca.crt" }
		if v.ConfigMap != nil && slices.ContainsFunc(c.VolumeMounts, hasCA) {
			return
		}
	}
	t.Errorf("PeerCA, %s, is not in a ConfigMap", ca)
}

// parseCompose loads a Compose file as if it were in dir. The loader checks it against the schema.
func parseCompose(t *testing.T, text, dir string) (*compose.Project, error) {
	files := []compose.ConfigFile{{Filename: "compose.yaml", Content: []byte(text)}}
	return loader.LoadWithContext(t.Context(), compose.ConfigDetails{WorkingDir: dir, ConfigFiles: files})
}

func TestComposeFile(t *testing.T) {
	text := read(t, "../compose.yaml")
	p, err := parseCompose(t, text, t.TempDir())
	check(t, err)
	m, err := parseManifest(manifestText(t))
	check(t, err)
	for name, s := range p.Services {
		if cluster := s.Environment["EVENSONG_CLUSTER"]; cluster == nil || *cluster != p.Name {
			t.Errorf("service %s does not have the project's name as its cluster name", name)
		}
		if !slices.Contains(s.HealthCheck.Test, "--check-commits") {
			t.Errorf("the health check of service %s does not ask whether its daemon commits", name)
		}
		if s.Image != m.container().Image || !strings.Contains(read(t, "../Dockerfile"), "-t "+s.Image+" ") {
			t.Errorf("service %s, the manifest and the Dockerfile name different images", name)
		}
	}
	for old, wrong := range map[string]string{"read_only": "readonly", "state-a:/": "state-d:/"} {
		if _, err := parseCompose(t, strings.Replace(text, old, wrong, 1), t.TempDir()); err == nil {
			t.Errorf("the loader accepts %s", wrong)
		}
	}
}
