// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

const upFamily = "# HELP evensong_up 1 if the daemon has answered.\n# TYPE evensong_up gauge\nevensong_up "

// MergeMetrics writes the metrics of all daemons as one text for Prometheus. The label "daemon" has the name of each
// sample's daemon. The metric evensong_up is 0 for a daemon that did not answer.
func MergeMetrics(w io.Writer, answers []Answer) error {
	merged := map[string]*dto.MetricFamily{}
	for _, a := range answers {
		text, up := "", "1\n"
		if a.Error != nil || json.Unmarshal(a.Answer, &text) != nil {
			up = "0\n"
		}
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(strings.NewReader(upFamily + up + text))
		if err != nil {
			return fmt.Errorf("metrics of daemon %s: %w", a.Name, err)
		}
		for name, f := range families {
			for _, m := range f.Metric {
				m.Label = slices.Insert(m.Label, 0, &dto.LabelPair{Name: new("daemon"), Value: &a.Name})
			}
			f.Metric, merged[name] = append(merged[name].GetMetric(), f.Metric...), f
		}
	}
	for _, name := range slices.Sorted(maps.Keys(merged)) {
		if _, err := expfmt.MetricFamilyToText(w, merged[name]); err != nil {
			return err
		}
	}
	return nil
}
