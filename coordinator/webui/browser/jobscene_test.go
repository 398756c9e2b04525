package browser

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/locks"
)

// jobScenario describes the history of one job in the demo cluster.
type jobScenario struct {
	name, cron, host string
	usual            time.Duration
	// periods has the latest outcomes, in the letters of jobrecord. Successes precede them. It is empty if the job has never run.
	periods string
	pause   string // the reason of the job's pause
}

// jobScenarios and sampleJobs make 30 jobs.
var jobScenarios = []jobScenario{
	{"backup/object-store", "30 2 * * *", "store-01", 40 * time.Minute, "fsssssssff", ""},
	{"backup/verify", "0 5 * * *", "db-main-3", 12 * time.Minute, "s", ""},
	{"billing/dunning", "0 8 * * 1-5", "batch-01", 3 * time.Minute, "asss", ""},
	{"billing/tax-report", "0 6 1 * *", "", 0, "", ""},
	{"cache/warm", "*/10 * * * *", "web-04", 20 * time.Second, "s", ""},
	{"certs/renew", "15 3 * * *", "edge-1", 8 * time.Second, "mmm", ""},
	{"crm/sync", "*/15 * * * *", "batch-02", time.Minute, "fssassssfsss", ""},
	{"db/analyze", "0 4 * * *", "db-main-2", 9 * time.Minute, "s", ""},
	{"db/partitions", "0 1 * * *", "db-main-2", 4 * time.Second, "s", ""},
	{"db/vacuum", "0 3 * * *", "db-main-2", 25 * time.Minute, "s", "database migration"},
	{"dns/check-zones", "0 * * * *", "edge-1", 5 * time.Second, "s", ""},
	{"etl/exchange-rates", "5 * * * *", "etl-03", 2 * time.Second, "mmssssss", ""},
	{"etl/warehouse-merge", "0 */2 * * *", "etl-01", 50 * time.Minute, "r", ""},
	{"fraud/refresh-rules", "*/30 * * * *", "gpu-02", 2 * time.Minute, "s", ""},
	{"logs/archive", "45 0 * * *", "store-02", 18 * time.Minute, "s", ""},
	{"mail/bounces", "20 * * * *", "mail-1", 30 * time.Second, "s", ""},
	{"mail/digest", "0 7 * * *", "mail-1", 6 * time.Minute, "s", "new template"},
	{"media/thumbnails", "*/20 * * * *", "render-02", 3 * time.Minute, "assssssss", ""},
	{"payments/reconcile", "30 5 * * *", "pay-02", 14 * time.Minute, "s", ""},
	{"search/reindex", "10 * * * *", "search-02", 7 * time.Minute, "mmmmmm", ""},
	{"sessions/expire", "*/10 * * * *", "web-02", 3 * time.Second, "s", ""},
	{"shop/feeds", "40 */4 * * *", "batch-04", 5 * time.Minute, "s", ""},
	{"shop/sitemap", "0 2 * * *", "web-01", time.Minute, "s", ""},
	{"tmp/cleanup", "50 23 * * *", "batch-06", 10 * time.Second, "s", ""},
	{"users/purge-deleted", "0 3 * * 0", "", 0, "", ""},
}

// storeJobScenarios writes the records of jobScenarios.
func (s *demoCluster) storeJobScenarios(now time.Time) {
	chance := rand.New(rand.NewPCG(3, 4))
	var txn store.Txn
	for _, x := range jobScenarios {
		schedule, err := jobrecord.ParseCron(x.cron, time.UTC)
		if err != nil {
			s.t.Fatal(err)
		}
		var record jobrecord.Record
		if x.periods == "" {
			jobrecord.Declare(&record, schedule, now)
		} else {
			record = s.playJob(x, schedule, now, chance)
		}
		if x.pause != "" {
			jobrecord.StartPause(&record, now, 0, "ann", x.pause)
		}
		value, err := record.Encode()
		if err != nil {
			s.t.Fatal(err)
		}
		txn.Success = append(txn.Success, store.Op{Put: &store.PutOp{Key: jobrecord.KeyPrefix + x.name, Value: value}})
	}
	s.applyEntry(now, 0, &machine.Txn{Txn: txn})
}

// playJob returns the record of a job's periods up to now.
func (s *demoCluster) playJob(x jobScenario, schedule jobrecord.Schedule, now time.Time, chance *rand.Rand) (record jobrecord.Record) {
	outcomes, period := strings.Repeat("s", 20)+x.periods, schedule.Period(now)
	for range len(outcomes) - 1 {
		period = schedule.Period(period.Begin.Add(-time.Minute))
	}
	attempt := func(exit int) {
		run, _ := record.Next(schedule, period.Begin, true)
		run.Host, run.Started = x.host, period.Begin
		if exit == running {
			run.Token = uint64(s.m.Locks().Get(locks.Name(x.name)).Holder().Token)
		} else {
			run.Exit, run.Ended = &exit, new(run.Started.Add(x.usual*time.Duration(70+chance.IntN(60))/100))
		}
		record.Put(schedule, run)
	}
	for _, outcome := range outcomes {
		for _, exit := range map[rune][]int{'s': {0}, 'f': {1}, 'a': {1, 0}, 'r': {running}}[outcome] {
			attempt(exit)
		}
		period = schedule.Period(period.End)
	}
	return record
}
