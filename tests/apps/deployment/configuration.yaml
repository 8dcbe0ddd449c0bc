# Home Assistant's configuration. Each value of input_text.probe names the instance that wrote it,
# by the time at which that process created the zone "home".
api:
history:
recorder:
  commit_interval: 0
  include: { entities: input_text.probe }
  exclude: { event_types: [call_service, script_started, automation_triggered] }

input_text:
  probe:
    # Without this, a new instance would record the last value of an earlier one again.
    initial: ""

script:
  record:
    mode: parallel
    sequence:
      action: input_text.set_value
      target: { entity_id: input_text.probe }
      data:
        value: "{{ states.zone.home.last_changed.timestamp() }} {{ label }}"

# A replaced instance gets no requests, so this makes it keep trying to write.
automation:
  triggers: { trigger: time_pattern, seconds: /1 }
  actions:
    action: script.record
    data:
      label: "tick-{{ now().timestamp() }}"
