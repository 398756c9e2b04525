package browser

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/conch-lock/conch/testkit/tier"
)

// maxScreenshotBytes limits the size of a screenshot, because every clone of the repository contains the screenshots.
const maxScreenshotBytes = 60 << 10

// TestPicturesForDocsStayWithinSizeLimit writes the screenshots for the documentation to the directory in PICTURES, which
// `make pictures` sets. Without that variable, the screenshots are taken and discarded.
func TestPicturesForDocsStayWithinSizeLimit(t *testing.T) {
	dir := os.Getenv("PICTURES")
	if dir == "" {
		dir = t.TempDir()
	}
	browser, address := newBrowser(t), serveDemoCluster(t)
	for _, x := range []struct {
		light, dark, view, says string // light and dark are the names of the files
		size                    windowSize
	}{
		{"page-overview-light", "page-overview-dark", "#/overview", "ci-runner-07 for 14h 22m (typically", windowSize{1280, 780, false}},
		{"jobs", "jobs-dark", "#/jobs", "Needs attention 5", windowSize{1400, 640, false}},
		{"page-lock-light", "page-lock-dark", "#/lock/deploy", "runner was rebooted", windowSize{1280, 756, false}},
	} {
		tab, stop, err := openBrowserTab(browser, address+"/"+x.view, x.size)
		if err != nil {
			t.Fatal(err)
		}
		for name, dark := range map[string]bool{x.light: false, x.dark: true} {
			if err := runInOrder(
				func() error { return tab.setDarkMode(dark) }, func() error { return tab.waitForText(x.says) },
			); err != nil {
				t.Fatal(err)
			}
			shot, err := chromedp.Run(tab.ctx, chromedp.CaptureScreenshot())
			if err == nil {
				shot, err = encodePalettedPNG(shot)
			}
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, name+".png"), shot, 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s: %d bytes", name, len(shot))
			if len(shot) > maxScreenshotBytes {
				t.Errorf("%s: the screenshot has %d bytes, want at most %d", name, len(shot), maxScreenshotBytes)
			}
		}
		stop()
	}
}

// overlappingRowsScript finds the table rows in which cells overlap.
const overlappingRowsScript = `[...document.querySelectorAll('tbody tr')].filter((row) => {
	const cells = [...row.cells].filter((c) => c.checkVisibility() && c.innerText).map((c) => c.getBoundingClientRect());
	return cells.some((a, i) => cells.slice(i + 1).some((b) => a.left < b.right - 1 && b.left < a.right - 1 && a.top < b.bottom - 1 && b.top < a.bottom - 1));
}).map((row) => row.innerText).join('; ')`

// TestViewsFitTheirWindow checks that no view is wider than its window, and that long names are not cut off.
func TestViewsFitTheirWindow(t *testing.T) {
	const name = "billing/europe/invoices-and-credit-notes/nightly-consolidation-of-all-subsidiaries"
	const long = "worker-with-a-long-name-01.eu-central-1.internal"
	browser, address := newBrowser(t), serveDemoCluster(t, lockScenario{
		name, "consolidate", "platform-engineering", time.Minute, time.Hour,
		[]string{long, "worker-with-a-long-name-02.eu-central-1.internal"}, 0, 0,
	})
	sizes := []windowSize{phone, {720, 900, false}, {1280, 800, false}}
	if !tier.Includes(tier.WebUI) {
		sizes = sizes[:2]
	}
	for _, s := range sizes {
		tab, stop, err := openBrowserTab(browser, address, s)
		if err != nil {
			t.Fatal(err)
		}
		const sessionLink = `document.querySelector('main a[href^="#/session/"]')`
		if err := runInOrder(visitView(tab, "#/lock/deploy"), waitUntil(tab, sessionLink)); err != nil {
			t.Fatal(err)
		}
		session, err := evalValue[string](tab, sessionLink+".textContent")
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range []struct{ view, title, table string }{
			{"overview", "Overview", "look"}, {"locks", "Locks", "locks"}, {"lock/" + url.PathEscape(name), name, "queue"},
			{"elections", "Elections", "elections"}, {"sessions", "Sessions", "sessions"},
			{"cluster", "Cluster", "nodes"}, {"jobs", "Jobs", "Jobs"},
			{"election/scheduler", "scheduler", "queue"}, {"session/" + session, session, "claims"}, {"host/" + long, long, "sessions"},
			{"job/" + url.PathEscape(failingJob), failingJob, "Runs"},
		} {
			if err := runInOrder(
				visitView(tab, "#/"+x.view),
				func() error {
					return tab.waitUntil(fmt.Sprintf(
						"document.title.startsWith(%q) && document.querySelector('[data-table=%[2]s] td, [aria-label=%[2]s] td')",
						x.title, x.table))
				},
			); err != nil {
				t.Fatal(err)
			}
			width, err := evalValue[int64](tab, "document.documentElement.scrollWidth")
			if err != nil || width > s.width {
				t.Errorf("view %s is %d pixels wide, error %v, want at most %d pixels and no error", x.view, width, err, s.width)
			}
			cut, err := evalValue[string](tab, `[...document.querySelectorAll('td:not(.cut)')].filter((c) => c.checkVisibility() && c.scrollWidth > c.clientWidth).map((c) => c.innerText).join('; ')`)
			if err != nil || cut != "" {
				t.Errorf("view %s at %d pixels has the truncated cells %q, error %v, want none and no error", x.view, s.width, cut, err)
			}
			over, err := evalValue[string](tab, overlappingRowsScript)
			if err != nil || over != "" {
				t.Errorf("view %s at %d pixels has overlapping cells in the rows %q, error %v, want none and no error",
					x.view, s.width, over, err)
			}
		}
		stop()
	}
}

// encodePalettedPNG re-encodes a screenshot with a palette to make the file smaller. The web UI has only a few colours,
// plus shades at the edges of letters.
func encodePalettedPNG(shot []byte) ([]byte, error) {
	in, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		return nil, err
	}
	count, b := map[color.Color]int{}, in.Bounds()
	for y := b.Min.Y; y < b.Max.Y; y++ {
		for x := b.Min.X; x < b.Max.X; x++ {
			count[in.At(x, y)]++
		}
	}
	colours := make(color.Palette, 0, len(count))
	for c := range count {
		colours = append(colours, c)
	}
	slices.SortFunc(colours, func(a, b color.Color) int {
		ar, ag, ab, _ := a.RGBA()
		br, bg, bb, _ := b.RGBA()
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(ar, br), cmp.Compare(ag, bg), cmp.Compare(ab, bb))
	})
	out := image.NewPaletted(b, nil)
	for _, c := range colours { // picks the most frequent distinct colours
		if len(out.Palette) < 128 && (len(out.Palette) == 0 || colourDistance(out.Palette.Convert(c), c) > 12) {
			out.Palette = append(out.Palette, c)
		}
	}
	nearest := map[color.Color]uint8{}
	for _, c := range colours {
		nearest[c] = uint8(out.Palette.Index(c))
	}
	for y := b.Min.Y; y < b.Max.Y; y++ {
		for x := b.Min.X; x < b.Max.X; x++ {
			out.SetColorIndex(x, y, nearest[in.At(x, y)])
		}
	}
	var small bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, out)
	return small.Bytes(), err
}

// colourDistance returns the largest difference between the channels of two colours, from 0 to 255.
func colourDistance(a, b color.Color) int {
	ar, ag, ab, _ := a.RGBA()
	br, bg, bb, _ := b.RGBA()
	most := 0
	for _, d := range []int{int(ar>>8) - int(br>>8), int(ag>>8) - int(bg>>8), int(ab>>8) - int(bb>>8)} {
		most = max(most, d, -d)
	}
	return most
}
