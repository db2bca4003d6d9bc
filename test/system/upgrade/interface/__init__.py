"""Collectors of the public interface. Each has collect(build, recorded), which returns the facts that it observed."""
