// SPDX-License-Identifier: Apache-2.0

package simtest

import "testing"

// BenchmarkFirstPicture reports the time from the request of the page to its first picture. The goal is at most 3 s.
func BenchmarkFirstPicture(b *testing.B) {
	p, address := visit(b)
	var sum float64
	for b.Loop() {
		p.Go("about:blank")
		p.Go(address)
		p.Wait(`performance.getEntriesByName("picture").length > 0`)
		var ms float64
		p.Eval(`performance.getEntriesByName("picture")[0].startTime`, &ms)
		sum += ms
	}
	b.ReportMetric(sum/float64(b.N), "ms/picture")
}

// BenchmarkPlay reports the frame rate while a history plays. The goal is at least 30 frames a second.
func BenchmarkPlay(b *testing.B) {
	p, _ := visit(b)
	p.Wait(`performance.getEntriesByName("picture").length > 0`)
	p.Click("Let all talk")
	frames := 0
	for b.Loop() {
		var n int
		p.Eval(`new Promise((done) => {
			let n = 0, over = false;
			const count = () => { n++; over || requestAnimationFrame(count); };
			requestAnimationFrame(count);
			setTimeout(() => { over = true; done(n); }, 3000);
		})`, &n)
		frames += n
	}
	b.ReportMetric(float64(frames)/b.Elapsed().Seconds(), "frames/s")
}
