"""Regenerates files that the tests compare with their sources."""

import argparse
import subprocess
from pathlib import Path

from tests.deploy import chart_tools, monitoring
from tests.support.tools import ROOT, build, require
from tools import commands, dashboards, settings

CHART = ROOT / "helm/atoll"


def main() -> None:
    parser = argparse.ArgumentParser(prog="just generate", description=__doc__)
    parser.add_argument("what", choices=["dashboards", "readme", "commands", "metrics", "settings"], help="readme is the chart's table of values")
    parser.add_argument("--bin", type=Path, metavar="DIR", help="use the `atoll` in DIR instead of building it")
    args = parser.parse_args()

    def binary() -> Path:
        return Path(args.bin or build("atoll-cli"), "atoll").resolve()

    match args.what:
        case "dashboards":
            for name, text in dashboards.files(ROOT).items():
                (CHART / "dashboards" / name).write_text(text)
        case "readme":
            generator = chart_tools.installed() / "node/node_modules/.bin/readme-generator"
            subprocess.run([generator, "-v", CHART / "values.yaml", "-r", CHART / "README.md"], check=True)
        case "commands":
            (ROOT / commands.PAGE).write_text(commands.page(binary()))
        case "metrics":
            require("promtool")
            with monitoring.exercised(binary()) as lab:
                (ROOT / "docs/metrics.md").write_text(monitoring.metrics_page(lab))
        case "settings":
            (ROOT / settings.PAGE).write_text(settings.page(ROOT, binary()))


if __name__ == "__main__":
    main()
