"""Make editable installs include the data files, such as `old-packages.pth`. Everything else is in pyproject.toml."""

from setuptools import Distribution, setup


class WithEditableData(Distribution):
    """Setuptools' editable build looks for a method `has_data`, and silently skips the data files without one."""

    has_data = Distribution.has_data_files


setup(distclass=WithEditableData)
