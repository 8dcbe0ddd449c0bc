import { authorization, httpError, request, url } from "./http";
import type { Results } from "./types";

function follow(href: string, download: string) {
  Object.assign(document.createElement("a"), { href, download }).click();
}

export function save(name: string, content: Blob) {
  const href = URL.createObjectURL(content);
  follow(href, name);
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** Lets the browser stream `path` to disk. A link cannot carry a token, so that case is buffered. */
export async function download(name: string, path: string) {
  if (authorization().Authorization) save(name, await (await request("GET", path)).blob());
  else follow(url(path), name);
}

/** Uses XMLHttpRequest, because `fetch` does not report the progress of an upload. */
export function upload(
  path: string,
  file: File,
  onProgress: (bytes: number) => void,
): Promise<Results> {
  return new Promise<string>((resolve, reject) => {
    const xhr = new XMLHttpRequest();
    xhr.open("POST", url(path));
    const headers = { "Content-Type": "application/octet-stream", ...authorization() };
    for (const [name, value] of Object.entries(headers)) xhr.setRequestHeader(name, value);
    xhr.upload.onprogress = (event) => onProgress(event.loaded);
    xhr.onerror = () =>
      reject(
        new Error("The connection failed. Check whether the file was loaded before you retry."),
      );
    xhr.onload = () => {
      if (xhr.status === 200) resolve(xhr.responseText);
      else
        reject(httpError(xhr.status, xhr.responseText, xhr.getResponseHeader("X-Quorumlite-Code")));
    };
    xhr.send(file);
  }).then(JSON.parse);
}
