// The site's search runs in a worker, which browsers refuse to a page that is opened from the disk. There its script
// runs in a frame instead, with the same messages.
if (location.protocol === "file:") {
  window.Worker = class extends EventTarget {
    #inner;
    #isReady;

    constructor(url) {
      super();
      const frame = document.createElement("iframe");
      frame.hidden = true;
      document.body.append(frame);
      this.#inner = frame.contentWindow;
      this.#inner.postMessage = (data) => this.dispatchEvent(new MessageEvent("message", { data }));
      const script = this.#inner.document.createElement("script");
      script.src = url;
      this.#isReady = new Promise((resolve) => script.addEventListener("load", resolve));
      this.#inner.document.body.append(script);
    }

    postMessage(data) {
      this.#isReady.then(() => this.#inner.dispatchEvent(new this.#inner.MessageEvent("message", { data })));
    }
  };
}
