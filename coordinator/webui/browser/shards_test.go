package browser

import "testing"

func TestOverviewShowsShardGroupAsOneRowThatOpensShardsByNumber(t *testing.T) {
	address := serveDemoCluster(t)
	tab, stop, err := openBrowserTab(newBrowser(t), address, desktop)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	if err := runInOrder(
		waitForText(tab, "ingest 16 shards ingest-01 ×6 ingest-02 ×5 ingest-03 ×5 ledger/writer"),
		followLink(tab, "ingest"), waitForRows(tab, "ingest/0,ingest/1,ingest/2,.*,ingest/9,ingest/10,.*,ingest/15"),
	); err != nil {
		t.Fatal(err)
	}
}
