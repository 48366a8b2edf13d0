"""Runs independent test cases that share one cluster."""

import sys
import traceback


def run_all(cases, *arguments):
    """Runs every case, even after a failure, and prints the names of those that pass."""
    failed = []
    for case in cases:
        try:
            case(*arguments)
            print(case.__name__)
        except Exception:
            traceback.print_exc()
            failed.append(case.__name__)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")
