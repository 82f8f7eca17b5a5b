"""A Go program with OpenTelemetry's SDK, set up as the client's README says."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.applications.collector import Traced
from tests.support.tools import ROOT

pytestmark = pytest.mark.applications
README = (ROOT / "clients/go/README.md").read_text()
MODULE = "atoll.example/source/clients/go"
EXPORTER = "go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
PROGRAM = """package main

import (
	"context"
	"os"
	"time"

	atoll "MODULE"
	"MODULE/atollotel"
	"go.opentelemetry.io/otel"
	"EXPORTER"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	config := atoll.Config{Endpoints: os.Args[1:], Timeout: time.Minute}
	SETUP
	carts := must(atoll.New(config)).Bucket("carts")

	provider := sdk.NewTracerProvider(sdk.WithBatcher(must(otlptracehttp.New(context.Background()))))
	defer provider.Shutdown(context.Background())
	otel.SetTracerProvider(provider)
	ctx, span := otel.Tracer("shop").Start(context.Background(), "page")
	defer span.End()
	must(carts.Get(ctx, "go-secret-key"))
	must(carts.Put(ctx, "go-secret-key", "secret-value"))
	carts.Put(ctx, "go-secret-key", "secret-value", atoll.IfMatch("0"))
}
"""


def test_a_trace_runs_from_go_to_a_replica(traced: Traced, tmp_path: Path) -> None:
    (setup,) = re.findall(r"^```go\n(.*atollotel.*)\n```", README, re.MULTILINE)
    (tmp_path / "main.go").write_text(PROGRAM.replace("MODULE", MODULE).replace("EXPORTER", EXPORTER).replace("SETUP", setup))
    (tmp_path / "go.mod").write_text(f"module shop\ngo 1.27.0\nrequire {EXPORTER} v1.48.0\n")
    commands = "".join(re.findall(r"^```sh\n(.*?)^```", README, re.MULTILINE | re.DOTALL))
    script = 'go() { "$ATOLL/.ci/tool" go "$@"; }\n' + commands + "go build -buildvcs=false"
    subprocess.run(["bash", "-ec", script], cwd=tmp_path, env=os.environ | {"ATOLL": str(ROOT), "CGO_ENABLED": "0"}, check=True)
    exporting = {"OTEL_SERVICE_NAME": "go-shop", "OTEL_EXPORTER_OTLP_ENDPOINT": traced.collector_url}
    subprocess.run([tmp_path / "shop", traced.url], env=os.environ | exporting, timeout=300, check=True)
    calls = traced.check("go-shop", ["secret"])
    assert [(call.name, call.is_error) for call in calls] == [("get carts", False), ("put carts", False), ("put carts", True)]
