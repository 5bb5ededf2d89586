"""Webhooks: handlers that post to a URL.

webhook_body       the JSON of an event, and its delivery ID
webhook_slack      an event as a Slack message
webhook_sender     signs and sends one request
webhook_rejection  interprets an error response
webhook_queue      the queue on disk
webhook_file       its SQLite file
webhook_courier    the sink: delivers the queue in order, with retries
webhook_alerts     the sink for Alertmanager
"""

from shoal.agent.handlers.event import HandlerEvent, Origin, Trial
from shoal.agent.handlers.webhook_alerts import AlertCourier, encode_test_alert
from shoal.agent.handlers.webhook_body import delivery_id, encode_event
from shoal.agent.handlers.webhook_courier import Courier
from shoal.agent.handlers.webhook_sender import DeliveryFailed, parse_url, post, read_secrets
from shoal.api.facade import Facade
from shoal.node.config.handlers import HandlerSpec


def webhook_sink(spec: HandlerSpec, facade: Facade) -> Courier:
    """Return the sink for a handler's format."""
    return (AlertCourier if spec.format == "alertmanager" else Courier)(spec, facade)


def check_webhook(spec: HandlerSpec) -> None:
    """Raise ConfigError if a handler's URL or secret file cannot be used."""
    parse_url(spec)
    read_secrets(spec.secret_file)


async def try_webhook(spec: HandlerSpec, event: HandlerEvent, origin: Origin) -> Trial:
    """Send one request, without a queue or retries."""
    body = encode_test_alert(origin) if spec.format == "alertmanager" else encode_event(event, origin, spec.format)
    try:
        return Trial(True, await post(spec, delivery_id(spec.name, event, origin), body))
    except DeliveryFailed as error:
        return Trial(False, str(error))
