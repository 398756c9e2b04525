module github.com/conch-lock/conch/chaos/zookeepercompat

go 1.26.0

replace github.com/conch-lock/conch => ../../

require (
	github.com/conch-lock/conch v0.0.0-00010101000000-000000000000
	github.com/go-zookeeper/zk v1.0.4
)

require (
	github.com/cenkalti/backoff/v4 v4.3.0 // indirect
	github.com/mattn/go-colorable v0.1.14 // indirect
	github.com/mattn/go-isatty v0.0.24 // indirect
	github.com/planetscale/vtprotobuf v0.6.1-0.20240319094008-0393e58bdf10 // indirect
	github.com/rs/zerolog v1.35.1 // indirect
	github.com/zeebo/errs v1.2.2 // indirect
	golang.org/x/crypto v0.61.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
	storj.io/drpc v1.0.0 // indirect
)
