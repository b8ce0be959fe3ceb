module evensong/examples/sqlite

go 1.27.0

require (
	evensong v0.0.0
	github.com/mattn/go-sqlite3 v1.14.58
)

require (
	github.com/google/pprof v0.0.0-20261213200306-ca7c90aa472b // indirect
	github.com/hbollon/go-edlib v1.8.0 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/pandatix/go-abnf v0.5.5 // indirect
	github.com/prometheus/client_model v0.6.3 // indirect
	github.com/prometheus/common v0.75.0 // indirect
	github.com/prometheus/procfs v0.23.0 // indirect
	golang.org/x/crypto v0.62.0 // indirect
	golang.org/x/net v0.65.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

replace evensong => ../..
