# Build the site with script/site, which supplies the pages, and takes the navigation from the table in doc/README.md.
site_name: Synod
strict: true
use_directory_urls: false
theme:
  name: material
  custom_dir: script/site_theme
  font: false # the default loads fonts from Google
  icon:
    logo: material/book-open-variant
  features:
    - navigation.top
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo
      toggle: {icon: material/weather-sunny, name: Switch to light mode}
extra:
  generator: false
extra_css:
  - site.css
plugins:
  - search:
      separator: '[\s\-/,;:=()\[\]"]+'
