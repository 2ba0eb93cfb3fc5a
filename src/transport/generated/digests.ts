// Written by scripts/proto.ts. DO NOT EDIT.
// SHA-256 of what it was made of and of what was made with it.
export const DIGESTS: Readonly<Record<string, string>> = {
  "proto/dust.proto": "9e9b6e2c2af80ac97bb5a69926fd9a53e06cbf55bae77c0ddec80dca3080bcad",
  "src/transport/generated/dust.ts": "ce9b5406f22cc70b7703fc34a78b81dba0cea0c6226a1aaf83baa1c63e6e9bf8",
  "proto/health.proto": "d71c36d8def3b7e85b436e626270b72f4bd9142d715a82accb048cff184063cd",
  "src/transport/generated/health.ts": "da66a6ac46d39b7b28d9aa0c5d9ce4c87c5b657b074c5325187ee6cb8919067c",
  "proto/hrana.proto": "52a3fc72882c7c055e56b0fb1acf361e13a6de567f19175166e98c627d08af6a",
  "src/api/hrana/protocol/generated/hrana.ts": "f51c5b9f84962e52ce21c5fa8206ea56588f9b314a08e74a95a84319824c5e06",
  "proto/etcd.proto": "6789a16e827943f73fbc929806dd11a3c731ce53e422b411ac226ac717c7c8f0",
  "src/services/discovery/generated/etcd.ts": "724624c3fa373cb4655eae2822d370082d6b3f9383c925f2e0061ee465602e00",
};
