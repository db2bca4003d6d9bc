"""The parts of python_test.py. Each module has `test(rig)`, and is imported once the package is installed."""
