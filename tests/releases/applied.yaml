# Objects that `logmesh apply` stores in the sample of a release. The sample has a copy of this file.
views:
  - {name: Timeouts, tenant: managed, parameters: 'words=timeout&since=6h'}
fields:
  - {name: carrier, tenant: managed, expression: 'by (?P<carrier>[a-z]+)'}
rules:
  - {name: cards, tenant: managed, action: redact, preset: card}
limits:
  - {name: limits.active_streams_max, tenant: managed, value: 50}
