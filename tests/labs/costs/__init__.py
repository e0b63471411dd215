"""The measurements of tests/labs/cost and tests/labs/beside-pacemaker."""
