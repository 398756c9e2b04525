"""A follower watches the leader's address."""

import conch

client = conch.Client()
leaders = client.watch_leader("primary")
print(next(leaders))
with client.elect("primary", "10.0.0.1") as leader:
    print(next(leaders), leader.term, leader.candidates())
    leader.set_value("10.0.0.2")
    print(next(leaders))
print(next(leaders))
leaders.close()
