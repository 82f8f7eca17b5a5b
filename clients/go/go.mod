module atoll.example/source/clients/go

go 1.27
