package sim

// RegressionSeed is a run that once found a bug, with a description of the bug.
type RegressionSeed struct {
	Run    string // as Parse reads it
	Reason string
}

// RegressionSeeds lists the runs that come before all others. A code change alters what a seed does, so a seed may no longer reach
// its bug. Each bug therefore also has a regression test beside the faulty code.
func RegressionSeeds() []RegressionSeed {
	return []RegressionSeed{
		{"30 pace=1",
			"a transfer of leadership, asked for in the turn in which the node lost the lead, was passed on in another node's name"},
		{"200022061 pace=1 length=4.747s faults=1,2",
			"a node that had lost its newest snapshots took one below the mark of its log while it applied the log again, and stopped"},
		{"1795640519830 clients=4 pace=1 length=54.4921875s faults=8,10,11,12,13,14,15,24,29,32,33,35,36,37,48,64",
			"a learner that waited for a snapshot, which the leader had put off by 30 s for want of room, was given a vote, without which nothing could be committed"},
		{"1795640520840 pace=1 links=near",
			"a leader made a follower that the quorum needed wait 30 s for a snapshot after there was room again"},
		{"1795646195010 pace=1 length=43.0078125s faults=0,1,2,3,4,5,6,7,8,9,10,14,15,18,19,20,21,22,23,24,26,28,29,30,31,32,33,34,35,40,41,42,43,44,48,49,51",
			"a change of members was called complete while members still needed the old majority, and the member that was removed was switched off"},
		{"1796000022749 pace=1 length=5.451s work=permits,many,elections,keys faults=1,2,4,7",
			"a snapshot that came from the leader was written into the file of the node's own at that entry"},
		{"1796100141150 pace=1 length=6s faults=2,3",
			"of a jump of its clock a leader counted up to 100 ms as time, and a paused client believed too long in its lock"},
		{"1796100144694 pace=1 length=6s",
			"the only member with the whole log was refused for its term, and waited for another election time"},
		{"1796100027147 pace=1 length=5.44921875s faults=1,2",
			"the simulation's own: heartbeats of a leader that had taken itself out were on their way for seconds, and nodes that received one did not vote"},
		{"1802000128607 length=5.8125s links=near faults=0,2,5,6,7,9",
			"a leader that was started again asked for votes, and what it had sent in its former life, seconds on its way, kept the other member from voting for it"},
		{"1800000113959 length=6s faults=0,2,4,6,7,8",
			"a disk failed beside the turns, and its node noticed that with its next append alone, after everything had healed"},
		{"1804000115317 clients=3 length=4.069s faults=1",
			"the simulation's own: it zeroed the end of a segment, which says that there is another, and removed that one, which leaves a log that looks as if a crash had torn it"},
		{"1795640520548 pace=1 length=48.602s faults=1,2,3,5,6,7,8,9,10,12,13,14",
			"the simulation's own: a message that came twice came as its receiver had changed it the first time"},
		{"4500000001900 clients=1 length=12s faults=3,4,5,11,13,14",
			"the simulation's own: a new node was lost before the old one had left, which the operator then never removed"},
		{"4 work=rights", "a claim that waited was granted to an identity that had been blocked meanwhile"},
		{"3 work=rights", "an identity that waited again after each grant could hold any number of locks, whatever its quota"},
		{"1798093905791",
			"the leader made fewer entries for what fell due, with no more in each, and a session lived for seconds too long"},
		{"1795640521031 pace=1 length=31.974s faults=13,20,21,25",
			"the simulation's own: it could not damage a segment that was shorter than a header"},
		{"26 clients=1 length=45.001s work=ailing programs=today",
			"several nodes began with a transaction that takes long at the same moment, and a session of half a second was lost"},
		{"123 length=50.069s work=shared programs=today faults=9,11,14",
			"what a node's clock had shown a second ago counted as what it shows now, so the cell's clock was late, and a period had no run"},
		{"1798278048874 length=19.76209375s faults=0,1,2,3,5,6,10,15,16,17,18,19,20,21,22,23,25,27,29,34,35,38,39",
			"a new node that had a snapshot and no later entry told its steady clock as the cell's time, and a job ran for another period"},
		{"1798298048145 clients=1 length=51.865s programs=today faults=0,2,3,6,7,9,15,16,17,40,41",
			"a node that knew a right clock and one that was behind told the time of an entry that it had applied late, and a period had no run"},
		{"1798298048642 length=55.594s faults=4,7,10,22,24,26,30,31,32,34,38,39,41,43",
			"a leader took its pause for a clock that was set, forgot the clocks of the others, and proposed its own wrong one"},
		{"1798308048193 nodes=1 clients=1 length=53.542785645s work=rights,staying programs=today faults=21",
			"a clock that was set to before 1970 made every credential count as revoked"},
		{"11", "a node that had been cut off reported the time of an entry that it had applied late, before it knew the other clocks, and a period had no run"},
		{"1798366768725 length=49.467s links=near faults=6,7,8,9,11,28,29,31,36,38,39,41,49,53,61,70,87,92",
			"the simulation's own: it compared a job's period with the time of the commit, which a quorum loss had delayed"},
		{"1798376768420", "the old reading of a clock that had been corrected formed a majority with another wrong clock, and a job ran for a future period"},
		{"1798400000320 work=shared", "the simulation's own: a cell restored its snapshot before it knew the time, and reported the node's uptime as a clock correction"},
		{"1798521225201", "the simulation's own: a node of a release without the cell's clock reported its own wrong clock as the cell's"},
		{"1798530000201", "a node that knew half of the clocks reported the time of an entry that it had applied late, and a period had no run"},
		{"1798530005545", "while the clock showed the first seconds of 1970, the adoption of a session that had ended opened a new session"},
		{"1798540005828", "below level 5, the adoption of a session that had ended opened a new session for an identity without permissions"},
		{"1798517791101", "the simulation's own: an entry without elapsed time ended a grace period and granted the claim, which counted as overdue"},
		{"1798524292219", "a clock that was corrected while its node was cut off formed a majority with the next wrong clock"},
		{"1798622267576", "a follower whose backlog exceeded a log segment synced once for each further message, and stalled for 13 s"},
		{"1798640263418", "two of four clocks were wrong by different amounts, and the cell kept a wrong time although the other two agreed"},
		{"1798675726544", "the simulation's own: an operator broke a lock that had outlasted its session, which had been notified of its own end"},
	}
}
