// Written by scripts/proto.ts. DO NOT EDIT.
// SHA-256 of what it was made of and of what was made with it.
export const DIGESTS: Readonly<Record<string, string>> = {
  "proto/dust.proto": "e2bf4ef98745ca75109ec3bf1ce6a28b0659e241b58ea77825cded6912d73820",
  "src/transport/generated/dust.ts": "3e2c9e443c9e4fbb6fd73f98658b3b0bf330c4cac8af3cd0d4116ebbfa00af8f",
  "proto/health.proto": "d71c36d8def3b7e85b436e626270b72f4bd9142d715a82accb048cff184063cd",
  "src/transport/generated/health.ts": "12c292fda2fa9b6de1868dc1bee033cafaa9379cc2d3f7523586c12d76d9744d",
  "proto/hrana.proto": "52a3fc72882c7c055e56b0fb1acf361e13a6de567f19175166e98c627d08af6a",
  "src/api/hrana/protocol/generated/hrana.ts": "a893c56e666eb6f127d5c95e2e599737a757c582150a2851e784ce30bc247420",
  "proto/etcd.proto": "6789a16e827943f73fbc929806dd11a3c731ce53e422b411ac226ac717c7c8f0",
  "src/services/discovery/generated/etcd.ts": "629bbc5b36f9aad99681ca8f80d1ffb031532da781945bcf420c77e4e7b4a7e5",
};
