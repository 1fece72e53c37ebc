# build.py adds the navigation, from docs/README.md, and the directories.
site_name: holdfast
use_directory_urls: false # so that links work without a web server
theme:
  name: material
  font: false # fonts would come from the internet
  palette:
    primary: blue grey
  features: [navigation.tabs, navigation.top, search.highlight]
extra:
  generator: false
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # as on GitHub
